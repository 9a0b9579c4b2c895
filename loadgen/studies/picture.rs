//! Draws line charts of latency and throughput as SVG. The latency axis is logarithmic, because tail latencies are many
//! times the median.

use crate::reports::markdown::one_line;
use crate::reports::report_text::{count, rounded};
use plotters::coord::Shift;
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use std::error::Error;
use std::ops::Range;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type DrawResult = Result<(), Box<dyn Error>>;

/// The width of a chart in pixels.
const WIDTH: u32 = 840;
/// The height of a chart in pixels, without the legend.
const HEIGHT: u32 = 400;

/// The number of columns of the legend. The legend is drawn below the chart, so that it covers no line.
const LEGEND_COLUMNS: u16 = 3;
const LEGEND_ROW_HEIGHT: u16 = 20;
const LEGEND_COLUMN_WIDTH: u16 = 245;

const FONT: (&str, u32) = ("sans-serif", 16);

/// Colours from the palette of Okabe and Ito, which colour-blind readers can distinguish too.
const COLOURS: [RGBColor; 7] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
    RGBColor(86, 180, 233),
    RGBColor(0, 0, 0),
];

/// The number of distinct line names that colours alone can tell apart. In a chart with more names, the lines are also
/// numbered.
pub(crate) const NAMES_MAX: usize = COLOURS.len();

/// One line chart.
#[derive(Debug)]
pub(crate) struct Picture {
    pub(crate) kind: ChartKind,
    pub(crate) lines: Vec<Line>,
    /// Positions on the x-axis that get a vertical line, each with a label.
    pub(crate) marks: Vec<(f64, String)>,
    /// Latencies that get a horizontal line, each with a label.
    pub(crate) limits: Vec<(f64, String)>,
    /// Points of invalid runs, which are crossed out.
    pub(crate) crosses: Vec<(f64, f64)>,
}

/// The kind of chart, which determines what its axes show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChartKind {
    /// Latency by percentile. The x-axis counts nines, so 2 is the 99th percentile.
    Percentiles,
    /// Latency by offered rate.
    Rate,
    /// The longest latency of each second.
    MaxLatency,
    /// Operations per second over time.
    Throughput,
    /// Operations per second by the number of shards.
    ShardThroughput,
    /// The 99th percentile of the latencies by the number of shards.
    ShardLatency,
}

/// One line of a chart. Lines with the same name get the same colour.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) name: String,
    /// Whether the line belongs to a valid run. If not, it is dashed.
    pub(crate) is_valid: bool,
    /// The points as (x, y), where y is a latency in microseconds or a throughput.
    pub(crate) points: Vec<(f64, f64)>,
}

impl Picture {
    pub(crate) const fn new(kind: ChartKind, lines: Vec<Line>, marks: Vec<(f64, String)>) -> Self {
        Self {
            kind,
            lines,
            marks,
            limits: Vec::new(),
            crosses: Vec::new(),
        }
    }

    /// Renders the chart as SVG. Returns `None` if it has no points.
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

    /// Returns the clamped points of all lines.
    fn points(&self) -> impl Iterator<Item = (f64, f64)> {
        self.lines.iter().flat_map(Line::clamped_points)
    }

    /// Draws the chart and its legend. `names` has the distinct names of the lines, in the order of the legend.
    fn draw(&self, area: Area<'_>, names: &[&str]) -> DrawResult {
        area.fill(&WHITE)?;
        let (chart_area, legend) = area.split_vertically(HEIGHT);
        let limits = self.limits.iter().map(|it| it.0.max(1.0));
        let y_extent = || self.points().map(|it| it.1).chain(limits.clone());
        if self.kind.shows_throughput() {
            let high = y_extent().fold(1.0, f64::max) * 1.1;
            self.draw_chart(&chart_area, names, 0.0..high, 0.0..high)?;
        } else {
            let decades = || y_extent().map(|it| it.log10().floor());
            let low = 10_f64.powf(decades().fold(f64::MAX, f64::min));
            let high = 10_f64.powf(decades().fold(0.0, f64::max) + 1.0);
            // Widen the range slightly, or rounding errors would drop the last axis label.
            let scale = (low * 0.99..high * 1.01).log_scale();
            self.draw_chart(&chart_area, names, scale, low..high)?;
        }
        for ((name, colour), number) in names.iter().zip(colours()).zip(0..) {
            let columns = i32::from(LEGEND_COLUMNS);
            let x = 82 + number % columns * i32::from(LEGEND_COLUMN_WIDTH);
            let y = number / columns * i32::from(LEGEND_ROW_HEIGHT);
            legend.draw(&Rectangle::new(
                [(x, y + 4), (x + 18, y + 8)],
                colour.filled(),
            ))?;
            let name = match names.len() > NAMES_MAX {
                true => format!("{}: {name}", number + 1),
                false => (*name).to_owned(),
            };
            legend.draw(&Text::new(one_line(&name), (x + 24, y), FONT))?;
        }
        Ok(area.present()?)
    }

    /// Draws the chart without its legend. `scale` is the y-axis, which is linear or logarithmic. The vertical lines of
    /// the marks span the range `y_extent`.
    fn draw_chart<Scale>(
        &self,
        area: &Area<'_>,
        names: &[&str],
        scale: Scale,
        y_extent: Range<f64>,
    ) -> DrawResult
    where
        Scale: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
    {
        let marks = self.marks.iter().map(|it| it.0);
        let x_max = self
            .points()
            .map(|it| it.0)
            .chain(marks)
            .fold(1.0, f64::max)
            .ceil();
        let mut chart = ChartBuilder::on(area)
            .caption(self.kind.title(), (FONT.0, 22))
            .margin(12)
            .margin_right(45)
            .x_label_area_size(45)
            .y_label_area_size(70)
            .build_cartesian_2d(0.0..x_max * 1.02, scale)?;
        chart
            .configure_mesh()
            .x_labels(usize::try_from(rounded(x_max).min(9))? + 1)
            .x_max_light_lines(0)
            .y_labels(8)
            .light_line_style(BLACK.mix(0.06))
            .x_label_formatter(&|position| self.kind.label(*position))
            .y_label_formatter(&|height| self.kind.y_label(*height))
            .x_desc(self.kind.x_axis_title())
            .label_style(FONT)
            .draw()?;
        for (name, colour) in names.iter().zip(colours()) {
            for line in self.lines.iter().filter(|line| line.name == *name) {
                let (stroke, mut dot) = (colour.stroke_width(2), colour.filled());
                match line.is_valid {
                    true => chart.draw_series(LineSeries::new(line.clamped_points(), stroke))?,
                    false => chart.draw_series(DashedLineSeries::new(
                        line.clamped_points(),
                        5,
                        5,
                        stroke,
                    ))?,
                };
                dot.filled = line.is_valid;
                if self.kind != ChartKind::Percentiles {
                    chart.draw_series(line.clamped_points().map(|it| Circle::new(it, 3, dot)))?;
                }
            }
        }
        let cross = |position: &(f64, f64)| Cross::new(*position, 6, BLACK.stroke_width(2));
        chart.draw_series(self.crosses.iter().map(cross))?;
        self.draw_numbers(area, names, |position| chart.backend_coord(&position))?;
        let marks = self
            .marks
            .iter()
            .map(|(x, label)| ([(*x, y_extent.end), (*x, y_extent.start)], label));
        let limits = self
            .limits
            .iter()
            .map(|(y, label)| ([(0.0, *y), (x_max, *y)], label));
        for ((ends, label), row) in marks
            .zip((0..4).cycle())
            .chain(limits.zip([0].into_iter().cycle()))
        {
            chart.draw_series(LineSeries::new(ends, BLACK))?;
            let text = Text::new(one_line(label), (4, 4 + 16 * row), FONT);
            chart
                .plotting_area()
                .draw(&(EmptyElement::at(ends[0]) + text))?;
        }
        Ok(())
    }

    /// Labels the lines with their numbers from the legend, if there are more than `NAMES_MAX` names. The numbers are
    /// staggered along the lines, so that they do not hide each other where lines overlap. `to_pixel` converts a point
    /// of the chart to its position in pixels.
    fn draw_numbers(
        &self,
        area: &Area<'_>,
        names: &[&str],
        to_pixel: impl Fn((f64, f64)) -> (i32, i32),
    ) -> DrawResult {
        if names.len() <= NAMES_MAX {
            return Ok(());
        }
        let font = TextStyle::from((FONT.0, 14)).pos(Pos::new(HPos::Center, VPos::Center));
        for ((name, colour), number) in names.iter().zip(colours()).zip(1..) {
            let lines = self.lines.iter().filter(|line| line.name == *name);
            let position = |it: &Line| {
                it.clamped_points()
                    .nth(it.points.len() * number / (names.len() + 1))
            };
            for centre in lines.filter_map(position).map(&to_pixel) {
                area.draw(&Circle::new(centre, 9, WHITE.filled()))?;
                area.draw(&Circle::new(centre, 9, colour))?;
                area.draw(&Text::new(number.to_string(), centre, &font))?;
            }
        }
        Ok(())
    }
}

/// Returns an endless sequence of colours: first [`COLOURS`], then generated dark colours. Their hue advances by the
/// golden angle (0.382 of a full turn), which keeps hues from repeating.
fn colours() -> impl Iterator<Item = RGBAColor> {
    let generated =
        (0..).map(|step| HSLColor((f64::from(step) * 0.381_966).fract(), 0.7, 0.33).to_rgba());
    COLOURS.iter().map(Color::to_rgba).chain(generated)
}

impl Line {
    /// Returns the points with y clamped to the range from 1 to 1e10, so that a logarithmic axis can show them. For a
    /// latency, this range is from a microsecond to a few hours.
    fn clamped_points(&self) -> impl Iterator<Item = (f64, f64)> + Clone {
        self.points
            .iter()
            .map(|(position, us)| (*position, us.clamp(1.0, 1e10)))
    }
}

impl ChartKind {
    /// Returns the last part of the file name for this kind of chart.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Percentiles => "percentiles",
            Self::Rate => "rates",
            Self::MaxLatency => "seconds",
            Self::Throughput => "throughput",
            Self::ShardThroughput => "shards",
            Self::ShardLatency => "shards-p99",
        }
    }

    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Percentiles => "Latency by percentile",
            Self::Rate => "Latency by rate",
            Self::MaxLatency => "Longest latency of each second",
            Self::Throughput => "Operations done in each second",
            Self::ShardThroughput => "Operations per second by shards",
            Self::ShardLatency => "p99 latency by shards",
        }
    }

    /// Returns whether the y-axis is a throughput. Otherwise it is a latency.
    const fn shows_throughput(self) -> bool {
        matches!(self, Self::Throughput | Self::ShardThroughput)
    }

    const fn x_axis_title(self) -> &'static str {
        match self {
            Self::Percentiles => "percentile",
            Self::Rate => "offered operations per second",
            Self::MaxLatency | Self::Throughput => "seconds of the measured time",
            Self::ShardThroughput | Self::ShardLatency => "pinned shards of a node",
        }
    }

    /// Formats a value on the x-axis.
    fn label(self, position: f64) -> String {
        match self {
            Self::Percentiles => {
                let digits =
                    usize::try_from(rounded(position).saturating_sub(2)).unwrap_or_default();
                format!("{:.digits$} %", 100.0 - 100.0 / 10_f64.powf(position))
            }
            Self::Rate
            | Self::MaxLatency
            | Self::Throughput
            | Self::ShardThroughput
            | Self::ShardLatency => count(rounded(position)),
        }
    }

    fn y_label(self, height: f64) -> String {
        match self.shows_throughput() {
            true => count(rounded(height)),
            false => time_label(height),
        }
    }
}

fn time_label(us: f64) -> String {
    match rounded(us) {
        ..1_000 => format!("{us:.0} us"),
        1_000..1_000_000 => format!("{:.0} ms", us / 1e3),
        _ => format!("{:.0} s", us / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn svg(kind: ChartKind, points: &[(f64, f64)]) -> Option<String> {
        let lines = vec![Line {
            name: "a<b\x1b".to_owned(),
            is_valid: true,
            points: points.to_vec(),
        }];
        Picture::new(kind, lines, vec![(1.0, "knee".to_owned())]).svg()
    }

    #[test]
    fn a_picture_names_its_scales_lines_and_marks() {
        let svg = svg(ChartKind::Percentiles, &[(0.0, 300.0), (3.5, 61_000.0)]).unwrap();
        for words in [
            "90 %",
            "99.99 %",
            "100 us",
            "100 ms",
            r"a&lt;b\u{1b}",
            "knee",
            "</svg>",
        ] {
            assert!(svg.contains(words), "{words} in {svg}");
        }
    }

    #[test]
    fn an_invalid_run_is_dashed_and_a_limit_above_all_points_is_in_the_picture() {
        let picture = |is_valid| {
            let (name, points) = ("run".to_owned(), vec![(1.0, 20.0), (2.0, 30.0)]);
            let line = Line {
                name,
                is_valid,
                points,
            };
            let mut picture = Picture::new(ChartKind::Rate, vec![line], Vec::new());
            picture.limits.push((50_000.0, "p99=50ms".to_owned()));
            picture.svg().unwrap()
        };
        let strokes = |is_valid| picture(is_valid).matches("stroke=\"#0072B2\"").count();
        assert!(strokes(true) == 1 && strokes(false) > 10);
        assert!(picture(true).contains("p99=50ms") && picture(true).contains("100 ms"));
    }

    #[test]
    fn a_chart_needs_at_least_one_point() {
        for us in [0.0, 1_000.0, f64::MAX] {
            assert!(
                svg(ChartKind::MaxLatency, &[(1.0, us)])
                    .unwrap()
                    .contains("<circle")
            );
        }
        assert_eq!(svg(ChartKind::Rate, &[]), None);
    }

    #[test]
    fn many_lines_have_a_colour_and_a_number_each() {
        let line = |number| Line {
            name: format!("run{number}"),
            is_valid: true,
            points: vec![(1.0, 20.0), (2.0, 30.0)],
        };
        let picture = Picture::new(
            ChartKind::Percentiles,
            (1..=20).map(line).collect(),
            Vec::new(),
        );
        let svg = picture.svg().unwrap();
        assert!(
            svg.contains("17: run17") && svg.contains(">\n17\n<"),
            "{svg}"
        );
        let marks = svg
            .lines()
            .filter(|it| it.starts_with("<rect") && !it.contains("#FFFFFF"));
        let fills = marks.map(|it| it.split("fill=").nth(1));
        assert_eq!(std::collections::BTreeSet::from_iter(fills).len(), 20);
    }
}
