//! The remedies that delete a group, its offsets, or the state of a Streams application.

use std::time::Duration;

use corelog_streams::{Streams, StreamsBuilder, StreamsError, Text};
use serde_json::Value;

use super::site::*;
use crate::harness::console::Console;

/// The topics in which the group has committed `offset`.
fn topics_at(site: &Site, group: &str, offset: u32) -> Vec<String> {
    let described = site.run(&format!("group describe {group} --format=json"));
    let described: Value = serde_json::from_str(&described).unwrap();
    let offsets = described[0]["offsets"].as_array().unwrap().iter();
    let offsets = offsets.filter(|it| it["committed"] == offset);
    offsets
        .map(|it| it["topic"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn deleting_groups_and_offsets_spares_the_records_and_the_other_offsets() {
    let site = Site::start("group.coordinator.groups.max = 4");
    site.create("orders other", &ALL, "");
    site.produce("orders other", 0..10);
    let commit = |group: &str| {
        format!("group reset-offsets {group} --topic orders --topic other --to-offset 5 --execute")
    };
    for group in ["idle", "kept", "taken", "shared --share"] {
        site.repeat(&commit(group));
    }
    let (console, mut end) = (Console::start(&site.cluster.bootstrap(), &[]), 10);
    let advice = console.until("overview", |it| {
        site.produce("orders", [end]);
        end += 1;
        it.to_string().contains("group idle falls behind")
    });
    site.run(&(command_in(&advice.to_string(), "group delete") + " idle"));

    site.until_printed(&commit("taken --share"), "or delete it first");
    site.run("group delete taken");
    site.run(&commit("taken --share"));
    site.until_printed(
        "topic delete __consumer_offsets",
        "delete groups or their offsets",
    );
    site.run("group delete taken");
    site.run("group delete-offsets kept --topic other");

    let is_refused = |group: &String| {
        site.output(&commit(group))
            .1
            .contains("groups: delete some")
    };
    let groups = Vec::from_iter((0..25).map(|it| format!("unused-{it}")));
    let refused = groups.iter().position(is_refused).unwrap();
    site.run(&format!("group delete {}", groups[..refused].join(" ")));
    site.run(&commit(&groups[refused]));

    let listed = site.run("group list");
    assert!(
        !listed.contains("idle") && !listed.contains("taken"),
        "{listed}"
    );
    assert_eq!(topics_at(&site, "kept", 5), ["orders"]);
    assert_eq!(topics_at(&site, "shared", 5), ["orders", "other"]);
    site.assert_all_hold("orders", &ALL, 0..end);
    site.assert_reads("other", 0..10);
}

/// Counts the records of `app-in` in `store`, until the result is `count`.
fn count(site: &Site, application: &str, store: &str, count: u32) -> Result<(), String> {
    let streams = count_and_go_on(site, application, store, count)?;
    let closed = streams.close_and_leave(Duration::from_secs(60));
    site.runtime.block_on(closed).map_err(|it| it.to_string())
}

fn count_and_go_on(
    site: &Site,
    application: &str,
    store: &str,
    count: u32,
) -> Result<Streams, String> {
    let (builder, key) = (StreamsBuilder::new(), format!("{application}/{store}"));
    let result = format!(r#""key":"{key}","value":"{count}""#);
    let input = builder.stream::<(), String>("app-in", Text);
    let counts = input.group_by(store, move |(), _| key.clone()).count(store);
    counts.to("app-out", Text);
    let config = site
        .config()
        .set("application.id", application)
        .set("num.stream.threads", 1)
        .set("state.dir", site.aside("state").to_str().unwrap());
    let running: Result<Streams, StreamsError> = site.runtime.block_on(async {
        let streams = Streams::start(builder.build().unwrap(), &config).await?;
        let read = "consume app-out -e --format json --isolation-level read_committed";
        corelog_harness::eventually(&result, async || site.run(read).contains(&result)).await;
        Ok(streams)
    });
    running.map_err(|it| it.to_string())
}

#[test]
fn resetting_an_application_spares_its_input_its_output_and_other_applications() {
    let site = Site::start("");
    site.create("app-in app-out", &ALL, "");
    site.produce("app-in", 0..10);
    count(&site, "app-eu", "first", 10).unwrap();
    count(&site, "app", "first", 10).unwrap();

    let advice = count(&site, "app", "second", 0).unwrap_err();
    site.run(&command_in(&advice, "group delete-offsets"));
    assert!(advice.contains("delete the unused internal topics"));
    site.run("topic delete app-first-repartition app-first-changelog");
    site.produce("app-in", 10..15);
    count(&site, "app", "second", 5).unwrap();

    let advice = count(&site, "app", "third", 0).unwrap_err();
    let output = site.run("consume app-out -e -q");
    site.run(&command_in(&advice, "streams reset"));
    assert_eq!(site.run("consume app-out -e -q"), output);
    assert!(topics_at(&site, "app-eu", 10).contains(&"app-in".to_owned()));
    count(&site, "app-eu", "first", 15).unwrap();

    let running = count_and_go_on(&site, "app", "third", 15).unwrap();
    let output = site.run("consume app-out -e -q");
    let (_, advice) = site.output("streams reset app");
    assert!(advice.contains("give --force if it was killed"), "{advice}");
    // To the brokers, this is a kill.
    drop(running);
    site.repeat("streams reset app --force");
    assert_eq!(site.run("consume app-out -e -q"), output);
    let topics = site.run("topic list");
    assert!(topics.contains("app-eu-first-changelog"), "{topics}");
    assert!(topics_at(&site, "app-eu", 15).contains(&"app-in".to_owned()));
    site.assert_reads("app-in", 0..15);
}
