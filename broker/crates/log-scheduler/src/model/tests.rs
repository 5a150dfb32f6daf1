use super::*;

/// Bytes and operations per second.
type Device = (f64, f64);
const VOLUME: Device = (125e6, 3e3);
const FAST: Device = (2e9, 2e5);
const UNKNOWN: Device = (INITIAL_BANDWIDTH, f64::INFINITY);

fn new_model() -> DeviceModel {
    DeviceModel::new(&DiskOptions::default())
}

fn estimates(model: &DeviceModel) -> Device {
    (model.bandwidth().round(), model.iops().round())
}

fn sample(size: f64, iops: f64, late: f64) -> Sample {
    Sample {
        span: WINDOW,
        bandwidth: size * iops,
        iops,
        late,
        ..Sample::default()
    }
}

/// Offers `wanted` operations of `size` a second to a device that throttles the excess.
fn offer(model: &mut DeviceModel, windows: u32, device: Device, size: f64, wanted: f64) {
    let served = wanted.min(device.0 / size).min(device.1);
    (0..windows).for_each(|_| model.update(sample(size, served, 1.0 - served / wanted)));
}

/// One window of small commits that linger, on a device that also stalls for the part `noise`.
fn commit(model: &mut DeviceModel, iops: f64, wanted: f64, noise: f64) -> Sample {
    let paced = wanted.min(0.7 * model.iops());
    let served = paced.min(iops) * (1.0 - noise);
    let sample = Sample {
        has_lingered: paced < wanted,
        ..sample(4e3, served, 1.0 - served / paced)
    };
    model.update(sample);
    sample
}

#[test]
fn saturation_shows_the_limit_that_was_reached() {
    let after = |windows, device, size| {
        let mut model = new_model();
        offer(&mut model, windows, device, size, 1e7);
        assert!(model.is_saturated());
        estimates(&model)
    };
    assert_eq!(after(3, VOLUME, 1e6), (125e6, f64::INFINITY));
    assert_eq!(after(3, VOLUME, 4e3), (INITIAL_BANDWIDTH, 3e3));
    assert_eq!(after(3, FAST, 1e5), (2e9, f64::INFINITY));
    assert_eq!(after(3, (150e6, 150.0), 1e5), (INITIAL_BANDWIDTH, 150.0));
    assert_eq!(after(15, (12e6, 3e3), 3e5), (12e6, f64::INFINITY));
}

#[test]
fn a_load_that_the_device_takes_changes_no_estimate() {
    let mut model = new_model();
    offer(&mut model, 1000, VOLUME, 1e5, 900.0);
    assert_eq!(estimates(&model), UNKNOWN);
    offer(&mut model, 6, VOLUME, 1e5, 1e7);
    offer(&mut model, 1000, VOLUME, 1e5, 900.0);
    assert_eq!(estimates(&model), (125e6, f64::INFINITY));
    assert!(!model.is_saturated());
}

#[test]
fn working_off_a_stall_shows_no_limit_of_iops() {
    let mut model = new_model();
    offer(&mut model, 20, VOLUME, 1e5, 400.0);
    model.update(sample(1e5, 100.0, 0.5));
    model.update(Sample {
        stood_still: true,
        ..sample(1e5, 90.0, 0.8)
    });
    (0..3).for_each(|_| model.update(sample(1e5, 1100.0, 0.5)));
    assert_eq!(model.limits().iops, 0);
}

#[test]
fn a_tenfold_drop_and_its_end_are_followed_within_seconds() {
    let mut model = new_model();
    for bandwidth in [250e6, 25e6, 250e6] {
        for _ in 0..6 {
            for size in [3e5, 1e6] {
                offer(&mut model, 1, (bandwidth, 3e3), size, 1e7);
            }
        }
        offer(&mut model, 6, (bandwidth, 3e3), 1e6, 1e7);
        assert_eq!(estimates(&model), (bandwidth, f64::INFINITY));
    }
}

#[test]
fn the_limit_is_the_rate_that_stays_as_sizes_vary() {
    for (device, expected) in [((40e6, 3e3), (40, 0)), ((1e9, 3e3), (0, 3000))] {
        let mut model = new_model();
        // The device had burst credit.
        offer(&mut model, 10, FAST, 1e5, 1e4);
        for size in [5e4, 8e4].repeat(9) {
            offer(&mut model, 1, device, size, 1e7);
        }
        let found = model.limits();
        assert_eq!((found.bytes_per_second / 1_000_000, found.iops), expected);
    }
}

#[test]
fn a_throttle_seldom_stalls_commits_and_they_stop_lingering_when_it_is_lifted() {
    for wanted in [3500.0, 1e4] {
        let mut model = new_model();
        let late = (0..3000).map(|_| commit(&mut model, 3e3, wanted, 0.0).late);
        let late = late.sum::<f64>() / 3000.0;
        assert!(late < 0.006, "{late}");
        let lifted = (0..3000).filter(|_| commit(&mut model, 1e6, wanted, 0.0).has_lingered);
        assert!(lifted.count() < 65);
        assert_eq!(model.limits(), DiskLimits::default());
    }
}

#[test]
fn the_cost_of_a_seek_is_remembered_for_minutes() {
    let mut model = new_model();
    offer(&mut model, 3, (150e6, 200.0), 1e5, 1e7);
    for expected in [500_000, 0] {
        for _ in 0..2000 {
            model.update(Sample {
                has_lingered: true,
                ..sample(5e5, 100.0, 0.0)
            });
        }
        assert_eq!(model.bytes_per_operation(), expected);
    }
}

#[test]
fn burst_credit_does_not_disprove_a_throttle() {
    let (mut model, mut credit) = (new_model(), 0.0);
    offer(&mut model, 3, VOLUME, 4e3, 1e4);
    for _ in 0..500 {
        let served = commit(&mut model, 3e3 + credit, 1e4, 0.0).iops;
        credit = f64::min(credit + 3e3 - served, 6e3);
        assert_eq!(model.limits().iops, 3000);
    }
}

/// MB/s and IOPS of a full load under a cgroup's throttle of 125 MB/s, which serves in time slices.
const THROTTLED: [(f64, f64); 6] = [
    (146.0, 260.0),
    (106.0, 178.0),
    (155.0, 235.0),
    (102.0, 151.0),
    (139.0, 190.0),
    (105.0, 147.0),
];

#[test]
fn busy_cpus_are_no_limit_and_hide_none_near_the_peak() {
    for (peak, is_limited) in [(135.0, true), (400.0, false)] {
        let mut model = new_model();
        offer(&mut model, 20, FAST, 1e6, peak);
        offer(&mut model, 20, FAST, 1e6, 125.0);
        for (megabytes, iops) in THROTTLED.repeat(5) {
            model.update(Sample {
                late_with_cpu: 0.4,
                ..sample(megabytes * 1e6 / iops, iops, 0.0)
            });
            assert_eq!(model.bytes_per_operation(), 0);
        }
        assert_eq!(model.is_saturated(), is_limited);
    }
}

#[test]
fn hiccups_are_no_limit() {
    for (size, late) in [(4e3, 0.1), (4e3, 0.7), (6e4, 0.7)] {
        let mut model = new_model();
        for _ in 0..10 {
            offer(&mut model, 10, FAST, size, 1e3);
            (1..LASTING_WINDOWS).for_each(|_| model.update(sample(size, 1e3 * (1.0 - late), late)));
            assert_eq!(estimates(&model), UNKNOWN);
        }
    }
}

#[test]
fn noise_of_any_length_leaves_no_limit_behind() {
    for windows in 1..50 {
        let mut model = new_model();
        (0..20).for_each(|_| _ = commit(&mut model, 1e6, 200.0, 0.0));
        (0..windows).for_each(|_| _ = commit(&mut model, 1e6, 200.0, 0.07));
        (0..75).for_each(|_| _ = commit(&mut model, 1e6, 200.0, 0.0));
        assert_eq!(model.limits(), DiskLimits::default(), "{windows}");
    }
}

/// Scrapes of the metrics, and acknowledgements below `sync`, end windows during a stall.
#[test]
fn a_stall_that_spans_many_windows_is_no_limit() {
    let mut model = new_model();
    (0..25).for_each(|_| model.update(sample(4e3, 0.0, 0.0)));
    model.update(Sample {
        stood_still: true,
        ..sample(4e3, 500.0, 25.0)
    });
    (0..2).for_each(|_| model.update(sample(4e3, 500.0, 0.2)));
    assert_eq!(estimates(&model), UNKNOWN);
}

#[test]
fn standstills_are_no_limit_however_many() {
    let mut model = new_model();
    offer(&mut model, 10, FAST, 6e4, 1e3);
    for _ in 0..100 {
        model.update(Sample {
            stood_still: true,
            ..sample(6e4, 200.0, 0.9)
        });
    }
    assert_eq!(estimates(&model), UNKNOWN);
}

#[test]
fn commits_do_not_linger_for_stalls_that_lingering_does_not_end() {
    for noisy_of_eight in [5, 8] {
        let mut model = new_model();
        let noise = |window: &u32| f64::from(window % 8 < noisy_of_eight) / 8.0;
        let paced = (0..1000).filter(|it| commit(&mut model, 1e6, 3e3, noise(it)).has_lingered);
        assert!(paced.count() <= 3);
    }
}

#[test]
fn a_device_that_is_always_late_is_not_paced_down_to_nothing() {
    let mut model = new_model();
    for _ in 0..500 {
        commit(&mut model, 1e6, 1e4, 0.5);
        assert!(model.iops() >= 5e3);
    }
}

fn after_restart(bytes_per_second: u64, iops: u64) -> DeviceModel {
    DeviceModel::new(&DiskOptions {
        earlier_limits: DiskLimits {
            bytes_per_second,
            iops,
        },
        ..DiskOptions::default()
    })
}

#[test]
fn a_limit_of_an_earlier_run_applies_after_one_window_at_it() {
    let mut model = after_restart(125_000_000, 3000);
    offer(&mut model, 1, VOLUME, 1e6, 140.0);
    offer(&mut model, 1, VOLUME, 4e3, 3300.0);
    assert_eq!(estimates(&model), VOLUME);
}

#[test]
fn the_limits_of_another_device_never_apply() {
    for (bandwidth, iops) in [(1, 1), (5_000_000, 150), (u64::MAX, u64::MAX)] {
        let mut model = after_restart(bandwidth, iops);
        for wanted in [10.0, 1e3] {
            offer(&mut model, 5, VOLUME, 1e4, wanted);
            model.update(sample(1e4, wanted / 2.0, 0.5));
            assert_eq!(estimates(&model), UNKNOWN);
        }
        offer(&mut model, 6, VOLUME, 1e6, 1e7);
        assert_eq!(estimates(&model), (125e6, f64::INFINITY));
    }
}

#[test]
fn stated_limits_stay() {
    let mut model = DeviceModel::new(&DiskOptions {
        bytes_per_second: Some(50_000_000),
        iops: Some(1000),
        ..DiskOptions::default()
    });
    for size in [4e3, 1e6] {
        offer(&mut model, 20, FAST, size, 1e7);
        offer(&mut model, 20, FAST, size, 10.0);
    }
    assert_eq!(estimates(&model), (50e6, 1e3));
    assert_eq!(model.limits(), DiskLimits::default());
}
