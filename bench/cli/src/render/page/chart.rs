//! Lines over a grid. The SVG has no text, so that it can be stretched to any width: labels are
//! HTML around it.

use std::fmt;

use super::escape::Escaped;

/// CSS classes for the series, reused cyclically.
const COLOURS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Points of a line, at most: a screen shows no more.
const MOST_POINTS: usize = 1_000;

pub(super) struct Chart {
    /// Alternative text for screen readers.
    pub(super) about: String,
    pub(super) lines: Vec<Line>,
    pub(super) dots: Vec<Dot>,
    pub(super) up: Vec<Tick>,
    pub(super) across: Vec<Tick>,
}

pub(super) struct Line {
    /// A class of the style sheet.
    pub(super) colour: &'static str,
    /// Dashed: what the machine does without a broker.
    pub(super) is_machine: bool,
    /// From the left and from the bottom; the chart's far corner is at (1, 1).
    pub(super) points: Vec<(f64, f64)>,
}

/// Marks a measured point of a [`Line`].
pub(super) struct Dot {
    pub(super) colour: &'static str,
    pub(super) place: (f64, f64),
    pub(super) is_hollow: bool,
}

pub(super) struct Tick {
    /// From 0 to 1.
    pub(super) place: f64,
    pub(super) label: String,
    /// Left out where the page is narrow.
    pub(super) is_minor: bool,
}

/// The CSS class of a standalone ceiling line.
pub(super) const MACHINE: &str = "m";

/// The colour of a chart's result with that number.
pub(super) fn colour(number: usize) -> &'static str {
    COLOURS[number % COLOURS.len()]
}

impl fmt::Display for Chart {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("<div class=\"chart\"><div class=\"y\">")?;
        for Tick { place, label, .. } in &self.up {
            let (bottom, label) = (place * 100.0, Escaped(label));
            write!(out, "<span style=\"bottom:{bottom:.1}%\">{label}</span>")?;
        }
        write!(
            out,
            "</div><svg viewBox=\"0 0 1000 1000\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"{}\">\
             <g class=\"grid\">",
            Escaped(&self.about)
        )?;
        for tick in &self.up {
            let y = (1.0 - tick.place) * 1e3;
            write!(
                out,
                "<line x1=\"0\" x2=\"1000\" y1=\"{y:.0}\" y2=\"{y:.0}\"/>"
            )?;
        }
        for tick in &self.across {
            let x = tick.place * 1e3;
            write!(
                out,
                "<line y1=\"0\" y2=\"1000\" x1=\"{x:.0}\" x2=\"{x:.0}\"/>"
            )?;
        }
        out.write_str("</g>")?;
        self.lines.iter().try_for_each(|line| line.write(out))?;
        self.dots.iter().try_for_each(|dot| dot.write(out))?;
        out.write_str("</svg><div class=\"x\">")?;
        self.across
            .iter()
            .try_for_each(|tick| tick.write_across(out))?;
        out.write_str("</div></div>\n")
    }
}

impl Line {
    fn write(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machine = if self.is_machine { " machine" } else { "" };
        let colour = self.colour;
        write!(out, "<g class=\"{colour}{machine}\"><polyline points=\"")?;
        let each = self.points.len().div_ceil(MOST_POINTS).max(1);
        for (index, points) in self.points.chunks(each).enumerate() {
            let mean = |of: fn(&(f64, f64)) -> f64| {
                points.iter().map(of).sum::<f64>() / points.len() as f64
            };
            let (x, y) = (mean(|it| it.0) * 1e3, (1.0 - mean(|it| it.1)) * 1e3);
            let blank = if index > 0 { " " } else { "" };
            write!(out, "{blank}{x:.0},{y:.0}")?;
        }
        out.write_str("\"/></g>")
    }
}

impl Dot {
    /// The round ends of an empty path keep their shape when the chart is stretched.
    fn write(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = format!(
            "M{:.0} {:.0}h0.01",
            self.place.0 * 1e3,
            (1.0 - self.place.1) * 1e3
        );
        write!(out, "<path class=\"dot {}\" d=\"{path}\"/>", self.colour)?;
        if self.is_hollow {
            write!(out, "<path class=\"hole\" d=\"{path}\"/>")?;
        }
        Ok(())
    }
}

impl Tick {
    /// Labels at the ends stay within the chart.
    fn write_across(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let side = match self.place {
            place if place < 0.03 => "first",
            place if place > 0.93 => "last",
            _ => "",
        };
        let minor = if self.is_minor { " minor" } else { "" };
        let (left, label) = (self.place * 100.0, Escaped(&self.label));
        write!(
            out,
            "<span class=\"{side}{minor}\" style=\"left:{left:.1}%\">{label}</span>"
        )
    }
}

/// Names the lines that have the colours from 0 on.
pub(super) fn legend<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let entry = |(number, name)| {
        let (colour, name) = (colour(number), Escaped(name));
        format!("<span class=\"legend\"><span class=\"key {colour}\"></span>{name}</span>")
    };
    names.enumerate().map(entry).collect()
}
