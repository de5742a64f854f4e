//! Time series as an SVG plot and as CSV.

use std::collections::BTreeMap;
use std::time::Duration;

/// The size of a panel in pixels, and of the chart inside it.
const PANEL_WIDTH: usize = 960;
const PANEL_HEIGHT: usize = 200;
const WIDTH: f64 = 700.0;
const HEIGHT: f64 = 130.0;

const COLOURS: [&str; 5] = ["#e69f00", "#56b4e9", "#009e73", "#cc79a7", "#000000"];

/// The labels of a logarithmic axis.
const DECADES: [f64; 8] = [0.01, 0.1, 1.0, 10.0, 100.0, 1e3, 1e4, 1e5];

#[derive(Clone, Copy)]
pub(super) enum Scale {
    Linear,
    Logarithmic,
}

impl Scale {
    /// The distance of a value from the top of an axis with these ticks.
    fn position(self, ticks: &[f64], value: f64) -> f64 {
        let bottom = ticks[0];
        let top = ticks[ticks.len() - 1];
        let fraction = match self {
            Scale::Linear => value / top,
            Scale::Logarithmic => (value / bottom).log(top / bottom),
        };
        HEIGHT * (1.0 - fraction.clamp(0.0, 1.0))
    }
}

/// One metric.
pub(super) struct Panel {
    name: &'static str,
    scale: Scale,
    /// Seconds and values, by the name of the series.
    series: BTreeMap<String, Vec<(f64, f64)>>,
}

impl Panel {
    pub(super) fn new(name: &'static str, scale: Scale) -> Panel {
        Panel {
            name,
            scale,
            series: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, series: &str, at: Duration, value: f64) {
        let points = self.series.entry(series.to_string()).or_default();
        points.push((at.as_secs_f64(), value));
    }

    fn draw(&self, seconds: f64, lines: &mut Vec<String>) {
        let values = self.series.values().flatten().map(|(_, value)| *value);
        let ticks = match self.scale {
            Scale::Linear => round_ticks(values.fold(1.0, f64::max)),
            Scale::Logarithmic => DECADES.to_vec(),
        };
        let x = |at: f64| WIDTH * at / seconds;
        let y = |value: f64| self.scale.position(&ticks, value);

        lines.push(format!(
            "<text y='-12' font-weight='bold'>{}</text>",
            self.name
        ));
        for tick in &ticks {
            lines.push(format!(
                "<path d='M0 {:.1}h{WIDTH}' stroke='#ddd'/>",
                y(*tick)
            ));
            lines.push(label(-8.0, y(*tick) + 4.0, "end", &tick.to_string()));
        }
        for minute in round_ticks(seconds / 60.0) {
            let at = minute * 60.0;
            if at <= seconds {
                lines.push(label(
                    x(at),
                    HEIGHT + 18.0,
                    "middle",
                    &format!("{minute} min"),
                ));
            }
        }

        for (n, ((name, points), colour)) in self.series.iter().zip(COLOURS).enumerate() {
            let points: Vec<String> = points
                .iter()
                .map(|(at, value)| format!("{:.1},{:.1}", x(*at), y(*value)))
                .collect();
            lines.push(format!(
                "<polyline fill='none' stroke='{colour}' points='{}'/>",
                points.join(" ")
            ));

            let row = 8.0 + 18.0 * n as f64;
            lines.push(format!(
                "<path d='M{WIDTH} {row}m12 0h14' stroke='{colour}' stroke-width='3'/>"
            ));
            lines.push(label(WIDTH + 32.0, row + 4.0, "start", name));
        }
    }
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!("<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{text}</text>")
}

/// A few round whole numbers, from 0 to at least `top`.
fn round_ticks(top: f64) -> Vec<f64> {
    let step_min = (top / 7.0).max(1.0);
    let decade = 10_f64.powf(step_min.log10().floor());
    let step = [decade, 2.0 * decade, 5.0 * decade]
        .into_iter()
        .find(|step| *step >= step_min)
        .unwrap_or(10.0 * decade);

    (0..=(top / step).ceil() as u32)
        .map(|n| f64::from(n) * step)
        .collect()
}

pub(super) fn svg(panels: &[&Panel], time: Duration) -> String {
    let height = PANEL_HEIGHT * panels.len();
    let mut lines = vec![
        format!(
            "<svg xmlns='http://www.w3.org/2000/svg' width='{PANEL_WIDTH}' height='{height}' \
             viewBox='0 0 {PANEL_WIDTH} {height}' font-family='sans-serif' font-size='12'>"
        ),
        "<rect width='100%' height='100%' fill='white'/>".to_string(),
    ];

    for (n, panel) in panels.iter().enumerate() {
        let top = PANEL_HEIGHT * n + 35;
        lines.push(format!("<g transform='translate(60 {top})'>"));
        panel.draw(time.as_secs_f64().max(1.0), &mut lines);
        lines.push("</g>".into());
    }

    lines.join("\n") + "\n</svg>\n"
}

pub(super) fn csv(panels: &[&Panel]) -> String {
    let mut text = String::from("metric,series,seconds,value\n");
    for panel in panels {
        for (series, points) in &panel.series {
            for (at, value) in points {
                text.push_str(&format!("{},{series},{at:.1},{value:.3}\n", panel.name));
            }
        }
    }
    text
}
