//! Draws latencies as lines in SVG. Their axis is logarithmic, because a tail is many times its median.

use crate::reports::report_text::{count, rounded};
use plotters::coord::Shift;
use plotters::prelude::*;
use std::error::Error;

/// The size without the legend, in pixels.
const WIDTH: u32 = 840;
const HEIGHT: u32 = 400;

/// The legend stands below the lines, where it covers none of them.
const LEGEND_COLUMNS: u16 = 3;
const LEGEND_ROW_HEIGHT: u16 = 20;
const LEGEND_COLUMN_WIDTH: u16 = 245;

const FONT: (&str, u32) = ("sans-serif", 16);

/// Colours that differ for the colour-blind, too (Okabe and Ito).
const COLOURS: [RGBColor; 7] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
    RGBColor(86, 180, 233),
    RGBColor(0, 0, 0),
];

/// How many names of lines can be told apart.
pub(crate) const NAMES_MAX: usize = COLOURS.len();

/// One picture.
#[derive(Debug)]
pub(crate) struct Picture {
    pub(crate) axis: Axis,
    pub(crate) lines: Vec<Line>,
    /// Places on the axis that get a vertical line and a word.
    pub(crate) marks: Vec<(f64, String)>,
}

/// What latency is drawn against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Axis {
    /// Percentiles by their number of nines: 2 is the 99th.
    Nines,
    Rate,
    Seconds,
}

/// Lines with one name have one colour.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) name: String,
    /// The place on the axis, and the latency in microseconds.
    pub(crate) points: Vec<(f64, f64)>,
}

impl Picture {
    /// `None` if there is nothing to draw.
    pub(crate) fn svg(&self) -> Option<String> {
        self.points().next()?;
        let mut names: Vec<&str> = Vec::new();
        for line in &self.lines {
            if !names.contains(&line.name.as_str()) {
                names.push(&line.name);
            }
        }
        let rows = names.chunks(LEGEND_COLUMNS.into());
        let height = rows.fold(HEIGHT + 10, |sum, _| sum + u32::from(LEGEND_ROW_HEIGHT));
        let mut svg = String::new();
        let area = SVGBackend::with_string(&mut svg, (WIDTH, height)).into_drawing_area();
        self.draw(area, &names).expect("a string takes everything");
        Some(svg)
    }

    fn points(&self) -> impl Iterator<Item = (f64, f64)> {
        self.lines.iter().flat_map(Line::drawn)
    }

    fn draw(
        &self,
        area: DrawingArea<SVGBackend<'_>, Shift>,
        names: &[&str],
    ) -> Result<(), Box<dyn Error>> {
        area.fill(&WHITE)?;
        let (above, legend) = area.split_vertically(HEIGHT);
        let marks = self.marks.iter().map(|it| it.0);
        let right = self
            .points()
            .map(|it| it.0)
            .chain(marks)
            .fold(1.0, f64::max)
            .ceil();
        let decades = || self.points().map(|it| it.1.log10().floor());
        let low = 10_f64.powf(decades().fold(f64::MAX, f64::min));
        let high = 10_f64.powf(decades().fold(0.0, f64::max) + 1.0);
        let mut chart = ChartBuilder::on(&above)
            .caption(self.axis.title(), (FONT.0, 22))
            .margin(12)
            .margin_right(45)
            .x_label_area_size(45)
            .y_label_area_size(70)
            // A little more, or rounding drops the last label.
            .build_cartesian_2d(0.0..right * 1.02, (low * 0.99..high * 1.01).log_scale())?;
        chart
            .configure_mesh()
            .x_labels(usize::try_from(rounded(right).min(9))? + 1)
            .x_max_light_lines(0)
            .y_labels(8)
            .light_line_style(BLACK.mix(0.06))
            .x_label_formatter(&|place| self.axis.label(*place))
            .y_label_formatter(&|us| round_time(*us))
            .x_desc(self.axis.unit())
            .label_style(FONT)
            .draw()?;
        for ((name, colour), number) in names.iter().zip(COLOURS.iter().cycle()).zip(0..) {
            for line in self.lines.iter().filter(|line| line.name == *name) {
                chart.draw_series(LineSeries::new(line.drawn(), colour.stroke_width(2)))?;
                if self.axis != Axis::Nines {
                    chart
                        .draw_series(line.drawn().map(|it| Circle::new(it, 3, colour.filled())))?;
                }
            }
            let columns = i32::from(LEGEND_COLUMNS);
            let x = 82 + number % columns * i32::from(LEGEND_COLUMN_WIDTH);
            let y = number / columns * i32::from(LEGEND_ROW_HEIGHT);
            legend.draw(&Rectangle::new(
                [(x, y + 4), (x + 18, y + 8)],
                colour.filled(),
            ))?;
            legend.draw(&Text::new(*name, (x + 24, y), FONT))?;
        }
        for ((place, word), row) in self.marks.iter().zip((0..4).cycle()) {
            chart.draw_series(LineSeries::new([(*place, low), (*place, high)], BLACK))?;
            let text = Text::new(word.clone(), (4, 4 + 16 * row), FONT);
            chart
                .plotting_area()
                .draw(&(EmptyElement::at((*place, high)) + text))?;
        }
        Ok(area.present()?)
    }
}

impl Line {
    /// The points, within what a logarithmic axis can show: from a microsecond to some hours.
    fn drawn(&self) -> impl Iterator<Item = (f64, f64)> {
        self.points
            .iter()
            .map(|(place, us)| (*place, us.clamp(1.0, 1e10)))
    }
}

impl Axis {
    /// The last part of the name of its file.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Nines => "percentiles",
            Self::Rate => "rates",
            Self::Seconds => "seconds",
        }
    }

    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Nines => "Latency by percentile",
            Self::Rate => "Latency by rate",
            Self::Seconds => "Longest latency of each second",
        }
    }

    const fn unit(self) -> &'static str {
        match self {
            Self::Nines => "percentile",
            Self::Rate => "offered operations per second",
            Self::Seconds => "seconds of the measured time",
        }
    }

    fn label(self, place: f64) -> String {
        match self {
            Self::Nines => {
                let digits = usize::try_from(rounded(place).saturating_sub(2)).unwrap_or_default();
                format!("{:.digits$} %", 100.0 - 100.0 / 10_f64.powf(place))
            }
            Self::Rate | Self::Seconds => count(rounded(place)),
        }
    }
}

fn round_time(us: f64) -> String {
    match rounded(us) {
        ..1_000 => format!("{us:.0} us"),
        1_000..1_000_000 => format!("{:.0} ms", us / 1e3),
        _ => format!("{:.0} s", us / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn svg(axis: Axis, points: &[(f64, f64)]) -> Option<String> {
        let lines = vec![Line {
            name: "a<b".to_owned(),
            points: points.to_vec(),
        }];
        Picture {
            axis,
            lines,
            marks: vec![(1.0, "knee".to_owned())],
        }
        .svg()
    }

    #[test]
    fn a_picture_names_its_scales_lines_and_marks() {
        let svg = svg(Axis::Nines, &[(0.0, 300.0), (3.5, 61_000.0)]).unwrap();
        for words in [
            "90 %", "99.99 %", "100 us", "100 ms", "a&lt;b", "knee", "</svg>",
        ] {
            assert!(svg.contains(words), "{words} in {svg}");
        }
    }

    #[test]
    fn one_point_is_drawn_and_none_is_no_picture() {
        for us in [0.0, 1_000.0, f64::MAX] {
            assert!(
                svg(Axis::Seconds, &[(1.0, us)])
                    .unwrap()
                    .contains("<circle")
            );
        }
        assert_eq!(svg(Axis::Rate, &[]), None);
    }
}
