//! One more member joins the group under load, and leaves it again.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{CHECK_INTERVAL, GroupRun, TIMEOUT};

/// How long to wait for a record in every partition. After that any record suffices, since large
/// records are sent rarely.
const WARM_UP: Duration = Duration::from_secs(5);

/// The measured cost of a member joining and leaving.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    /// From the newcomer's subscription until every member has its share.
    pub joining: Duration,
    /// From the new member's leave until the others own all partitions again.
    pub leaving: Duration,
    /// The longest pause of a partition that kept its owner through both.
    pub longest_pause: Option<Duration>,
    /// The baseline: the longest pause of any partition in an equally long period without
    /// rebalances.
    pub calm_pause: Option<Duration>,
}

/// Makes the extra member join and leave, with a load phase before, between and after, then stops
/// the load. `None` if aborted.
pub(crate) async fn conduct(gathering: &GroupRun, stretch: Duration) -> Result<Option<Change>> {
    let newcomer = &gathering.newcomer;
    let members = gathering.members;
    let began = Instant::now();
    let flows = || {
        let shares = gathering.shares();
        shares.all_flow() || (shares.delivered() > 0 && began.elapsed() > WARM_UP)
    };
    while !flows() && !gathering.is_broken_off() {
        ensure!(
            began.elapsed() < 2 * TIMEOUT,
            "no record of the load reached the group within {} s",
            2 * TIMEOUT.as_secs()
        );
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    gathering.shares().watch(Instant::now());
    // The baseline is as long as the window that covers both rebalances, which are short by
    // comparison.
    go_on(gathering, stretch * 2).await;
    let calm_pause = gathering.longest_pause_and_on();

    newcomer.may_join.store(true, Ordering::Release);
    let joining = even(gathering, members + 1, &newcomer.joined, "joined").await?;
    go_on(gathering, stretch).await;
    newcomer.is_to_leave.store(true, Ordering::Release);
    let leaving = even(gathering, members, &newcomer.left, "left").await?;
    go_on(gathering, stretch).await;

    let longest_pause = gathering.longest_pause_and_on();
    gathering.over.store(true, Ordering::Release);
    Ok(joining.zip(leaving).map(|(joining, leaving)| Change {
        joining,
        leaving,
        longest_pause,
        calm_pause,
    }))
}

/// Time from `since` until the assignment became balanced. `None` if aborted.
async fn even(
    gathering: &GroupRun,
    members: usize,
    since: &OnceLock<Instant>,
    what: &str,
) -> Result<Option<Duration>> {
    let began = Instant::now();
    while !gathering.is_broken_off() {
        if let Some(&since) = since.get()
            && let Some(at) = gathering.shares().even_since(members)
        {
            return Ok(Some(at.saturating_duration_since(since)));
        }
        ensure!(
            began.elapsed() < TIMEOUT,
            "{} s after a member {what} the group is not stable again: {}",
            TIMEOUT.as_secs(),
            gathering.shares().describe()
        );
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(None)
}

impl GroupRun {
    /// Returns the current window's longest pause and starts a new window.
    fn longest_pause_and_on(&self) -> Option<Duration> {
        let (mut shares, now) = (self.shares(), Instant::now());
        let longest = shares.longest_pause(now);
        shares.watch(now);
        longest
    }
}

async fn go_on(gathering: &GroupRun, stretch: Duration) {
    let until = Instant::now() + stretch;
    while Instant::now() < until && !gathering.is_broken_off() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
