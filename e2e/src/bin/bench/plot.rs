//! This module renders line plots and bar charts as SVG.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 440.0;
/// Left, right, top, bottom.
const MARGIN: (f64, f64, f64, f64) = (80.0, 190.0, 50.0, 60.0);
/// The Okabe-Ito colorblind-safe palette.
const COLOURS: [&str; 7] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000"];

#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) points: Vec<(f64, f64)>,
}

impl Series {
    pub(crate) fn measured(name: impl Into<String>, points: Vec<(f64, f64)>) -> Series {
        Series { name: name.into(), points }
    }
}

/// A plot with logarithmic axes, except for the x axis of a timeline.
#[derive(Clone, Debug)]
pub(crate) struct Plot {
    pub(crate) title: String,
    pub(crate) x: String,
    pub(crate) y: String,
    pub(crate) series: Vec<Series>,
}

/// The powers of ten around values.
fn decades(values: impl Iterator<Item = f64> + Clone) -> (i32, i32) {
    let least = values.clone().fold(f64::INFINITY, f64::min);
    let most = values.fold(0.0, f64::max);
    if !least.is_finite() || least <= 0.0 {
        return (0, 1);
    }
    let (low, high) = (least.log10().floor() as i32, most.log10().ceil() as i32);
    (low, high.max(low + 1))
}

fn label(exponent: i32) -> String {
    match exponent {
        0..=6 => {
            let digits = format!("1{}", "0".repeat(usize::try_from(exponent).unwrap_or(0)));
            let mut text = String::new();
            for (index, digit) in digits.chars().enumerate() {
                if index > 0 && (digits.len() - index) % 3 == 0 {
                    text.push(',');
                }
                text.push(digit);
            }
            text
        }
        -3..0 => format!("{}", 10f64.powi(exponent)),
        _ => format!("1e{exponent}"),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns the start of an SVG document, with its background and title.
fn start(title: &str, height: f64) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"12\">\n<rect width=\"{WIDTH}\" height=\"{height}\" fill=\"#ffffff\"/>\n<text x=\"{}\" y=\"26\" font-size=\"15\" font-weight=\"bold\">{}</text>\n",
        MARGIN.0,
        escape(title)
    )
}

fn save(dir: &Path, name: &str, svg: &str) -> Result<()> {
    let path = dir.join(format!("{name}.svg"));
    let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, svg));
    written.with_context(|| format!("--plots: failed to write {}", path.display()))
}

/// A chart of horizontal bars, labeled with their values. Each group is scaled so that its first bar has the same
/// length.
pub(crate) struct Bars<'a> {
    pub(crate) title: String,
    /// The name of each bar in a group.
    pub(crate) names: &'a [&'a str],
    pub(crate) groups: Vec<(String, Vec<f64>)>,
}

impl Bars<'_> {
    /// Writes the chart as `NAME.svg`.
    pub(crate) fn write(&self, dir: &Path, name: &str) -> Result<()> {
        let (left, top, bar) = (MARGIN.0 + 20.0, MARGIN.2, 14.0);
        let pitch = bar * (self.names.len() + 1) as f64;
        let ratio = |values: &[f64], at: usize| values[at] / values[0].max(0.01);
        let ratios = self.groups.iter().flat_map(|(_, values)| (0..values.len()).map(|at| ratio(values, at)));
        let unit = (WIDTH - left - 120.0) / ratios.fold(1.0, f64::max);
        let mut out = start(&self.title, top + pitch * self.groups.len() as f64);
        for (index, (group, values)) in self.groups.iter().enumerate() {
            let top = top + pitch * index as f64;
            let (x, y) = (left - 8.0, top + pitch / 2.0 - 3.0);
            writeln!(out, r#"<text x="{x}" y="{y}" text-anchor="end">{}</text>"#, escape(group))?;
            for (at, (name, value)) in self.names.iter().zip(values).enumerate() {
                let (y, width, colour) = (top + bar * at as f64, unit * ratio(values, at), COLOURS[at % COLOURS.len()]);
                writeln!(out, r#"<rect x="{left}" y="{y}" width="{width:.1}" height="12" fill="{colour}"/>"#)?;
                let (x, y) = (left + width + 5.0, y + 10.0);
                writeln!(out, r#"<text x="{x:.1}" y="{y}">{} {value:.2}</text>"#, escape(name))?;
            }
        }
        save(dir, name, &(out + "</svg>\n"))
    }
}

impl Plot {
    /// Renders the plot, omitting points that are not positive. With `events` to mark, it is a timeline.
    fn svg(&self, events: Option<&[(f64, &str)]>) -> String {
        let (left, right, top, bottom) = MARGIN;
        let shown = |series: &Series| -> Vec<(f64, f64)> {
            series.points.iter().copied().filter(|(x, y)| *x > 0.0 && *y > 0.0).collect()
        };
        let all: Vec<(f64, f64)> = self.series.iter().flat_map(shown).collect();
        let (x_low, x_high) = decades(all.iter().map(|(x, _)| *x));
        let (y_low, y_high) = decades(all.iter().map(|(_, y)| *y));
        let place = |value: f64, low: i32, high: i32, from: f64, to: f64| {
            from + (value.log10() - f64::from(low)) / f64::from(high - low) * (to - from)
        };
        let step = (all.iter().map(|(x, _)| *x).fold(1.0, f64::max) / 6.0).ceil();
        let at_x = |x: f64| match events {
            Some(_) => left + x / (6.0 * step) * (WIDTH - right - left),
            None => place(x, x_low, x_high, left, WIDTH - right),
        };
        let ticks: Vec<(f64, String)> = match events {
            Some(_) => (0..=6).map(|tick| f64::from(tick) * step).map(|x| (x, x.to_string())).collect(),
            None => (x_low..=x_high).map(|exponent| (10f64.powi(exponent), label(exponent))).collect(),
        };
        let at_y = |y: f64| place(y, y_low, y_high, HEIGHT - bottom, top);
        let mut out = start(&self.title, HEIGHT);
        let mut line = |text: String| {
            let _ = writeln!(out, "{text}");
        };
        for (x, text) in ticks {
            let x = at_x(x);
            line(format!(
                "<line x1=\"{x:.1}\" y1=\"{top}\" x2=\"{x:.1}\" y2=\"{:.1}\" stroke=\"#dddddd\"/>",
                HEIGHT - bottom
            ));
            line(format!(
                "<text x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{text}</text>",
                HEIGHT - bottom + 18.0
            ));
        }
        for exponent in y_low..=y_high {
            let y = at_y(10f64.powi(exponent));
            line(format!(
                "<line x1=\"{left}\" y1=\"{y:.1}\" x2=\"{:.1}\" y2=\"{y:.1}\" stroke=\"#dddddd\"/>",
                WIDTH - right
            ));
            line(format!(
                "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\">{}</text>",
                left - 8.0,
                y + 4.0,
                label(exponent)
            ));
        }
        for (index, (x, name)) in events.unwrap_or_default().iter().enumerate() {
            let (x, end) = (at_x(*x), HEIGHT - bottom);
            // Labels alternate sides, because events can be close together.
            let (anchor, shift) = if index % 2 == 0 { ("end", -4) } else { ("start", 4) };
            line(format!(r#"<path d="M{x:.1} {} V{end}" stroke="black" stroke-dasharray="3 3"/>"#, top - 14.0));
            let (y, name) = (top - 4.0, escape(name));
            line(format!(r#"<text x="{x:.1}" dx="{shift}" y="{y}" text-anchor="{anchor}">{name}</text>"#));
        }
        let middle = (left + WIDTH - right) / 2.0;
        line(format!(
            "<text x=\"{middle:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{}</text>",
            HEIGHT - 18.0,
            escape(&self.x)
        ));
        let middle = (top + HEIGHT - bottom) / 2.0;
        line(format!(
            "<text x=\"18\" y=\"{middle:.1}\" text-anchor=\"middle\" transform=\"rotate(-90 18 {middle:.1})\">{}</text>",
            escape(&self.y)
        ));
        for (index, series) in self.series.iter().enumerate() {
            let colour = COLOURS[index % COLOURS.len()];
            let points: Vec<(f64, f64)> = shown(series).into_iter().map(|(x, y)| (at_x(x), at_y(y))).collect();
            let path: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
            line(format!(
                "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" points=\"{}\"/>",
                path.join(" ")
            ));
            if events.is_none() {
                for (x, y) in &points {
                    line(format!("<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3.5\" fill=\"{colour}\"/>"));
                }
            }
            let y = top + 10.0 + 20.0 * index as f64;
            let x = WIDTH - right + 16.0;
            line(format!(
                "<line x1=\"{x}\" y1=\"{y}\" x2=\"{}\" y2=\"{y}\" stroke=\"{colour}\" stroke-width=\"2\"/>",
                x + 24.0
            ));
            line(format!("<text x=\"{}\" y=\"{}\">{}</text>", x + 30.0, y + 4.0, escape(&series.name)));
        }
        out.push_str("</svg>\n");
        out
    }

    /// Writes the plot as `NAME.svg`.
    pub(crate) fn write(&self, dir: &Path, name: &str) -> Result<()> {
        save(dir, name, &self.svg(None))
    }

    /// Like [`Plot::write`], with a linear x axis and a labeled vertical line at each event.
    pub(crate) fn write_timeline(&self, dir: &Path, name: &str, events: &[(f64, &str)]) -> Result<()> {
        save(dir, name, &self.svg(Some(events)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_point_lies_within_the_frame_and_text_is_escaped() {
        let plot = Plot {
            title: "a < b".to_owned(),
            x: "agents".to_owned(),
            y: "ms".to_owned(),
            series: vec![Series::measured("p50", vec![(1.0, 0.31), (5_000.0, 71.0), (10.0, 0.0)])],
        };
        let svg = plot.svg(None);
        assert!(svg.contains("a &lt; b"), "{svg}");
        assert!(svg.contains("10,000"), "the axis ends at the power of ten above the largest value");
        assert_eq!(svg.matches("<circle").count(), 2, "a point at zero is left out");
        let numbers = svg.split("cx=\"").skip(1).map(|rest| rest.split('"').next().unwrap().parse::<f64>().unwrap());
        for x in numbers {
            assert!((MARGIN.0..=WIDTH - MARGIN.1).contains(&x), "{x} is outside of the frame");
        }
    }
}
