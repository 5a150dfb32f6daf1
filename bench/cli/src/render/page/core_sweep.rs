//! The HTML page for `--sweep-cores`: throughput against cores.

use corelog_testbed::quantity::Thousands;

use super::axis::linear_ticks;
use super::chart::{Chart, Dot, Line, colour, legend};
use super::data::Data;
use super::escape::Escaped;
use super::{facts, html, section, top, whole};
use crate::results::core_sweep::{CoreSweep, Curve, Point};

/// Room beyond the highest values.
const MARGIN: f64 = 1.05;

pub(crate) fn page(sweep: &CoreSweep) -> String {
    let headline = (
        "Throughput against cores".to_owned(),
        sweep.findings().join(" "),
    );
    let (heading, top) = top(&sweep.outcome, headline, &[]);
    let charts: String = sweep.curves.iter().map(figure).collect();
    let (document, last) = (sweep.document(), sweep.largest_step());
    let parts = [
        facts::warnings(&sweep.steps),
        top,
        section(
            "Curves",
            "Across: shards. Up: MB/s. At a hollow point the load test was the limit, so the broker may \
             take more.",
            &format!("<div class=\"charts tall\">\n{charts}</div>\n"),
        ),
        html::blocks(&document.results),
        facts::notes(&document.notes),
        facts::setup("Setup of the last step", &last.document().setup, last),
        facts::as_text(&document.to_string()),
    ];
    whole(&sweep.outcome, &heading, &parts, &Data::of(sweep))
}

fn figure(curve: &Curve) -> String {
    let most = curve.points.last().map_or(1, |it| it.shards);
    let (right, top) = (most as f64 * MARGIN, curve.highest_mb_per_s() * MARGIN);
    let place = |point: &Point, rate: f64| (point.shards as f64 / right, rate / top);
    let dots = Vec::from_iter(curve.points.iter().map(|it| Dot {
        colour: colour(0),
        place: place(it, it.mb_per_s),
        is_hollow: it.is_lower_bound,
    }));
    let broker = Line {
        colour: colour(0),
        is_machine: false,
        points: dots.iter().map(|it| it.place).collect(),
    };
    let of_bare_loop = |it: &Point| Some(place(it, it.bare_loop_mb_per_s?));
    let bare_loop = Line {
        colour: colour(1),
        is_machine: true,
        points: curve.points.iter().filter_map(of_bare_loop).collect(),
    };
    let whole_number = |it| Thousands::of(it).to_string();
    let chart = Chart {
        about: curve.title(),
        lines: Vec::from_iter(
            [broker, bare_loop]
                .into_iter()
                .filter(|it| !it.points.is_empty()),
        ),
        dots,
        up: linear_ticks(top, 5, whole_number),
        // With no more ticks than shards, none falls between two whole numbers.
        across: linear_ticks(right, most.min(8), whole_number),
    };
    let legend = legend(["broker", "bare loop"].into_iter().take(chart.lines.len()));
    let title = Escaped(&chart.about);
    format!("<figure><h3>{title}</h3>\n{chart}<figcaption>{legend}</figcaption></figure>\n")
}
