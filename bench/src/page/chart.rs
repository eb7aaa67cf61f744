//! The page's ratios as bars on a logarithmic axis, so that half and twice are equally long.

use std::fmt::Write;

use super::results::Fsync;
use super::selection::{Line, Table};
use crate::Result;

const WIDTH: u32 = 940;
const HEADER_HEIGHT: u32 = 62;
const LINE_HEIGHT: u32 = 28;
const BAR_HEIGHT: u32 = 11;
const BASELINE_COLUMN: f64 = 390.0;
/// The position of the ratio 1.
const CENTRE: f64 = 760.0;
const PIXELS_PER_DECADE: f64 = 130.0;
/// A bar beyond the first or last tick ends there. Its label has the real ratio.
const TICKS: [f64; 9] = [0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0];

/// The chart has its own background, because a site's theme can differ from the browser's.
const STYLE: &str = "<style>
svg { font-family: sans-serif; font-size: 13px }
text { fill: #1f2328 } line { stroke: #8b949e } .background { fill: #fff }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .background { fill: #0d1117 } }
</style>";

pub fn render(tables: &[Table]) -> Result<String> {
    let mut body = String::new();
    let mut y = HEADER_HEIGHT;
    for table in tables {
        body += &text(12.0, y + 20, "font-weight='bold'", table.section.title);
        y += LINE_HEIGHT;
        for line in table.lines.iter().filter(|line| line.native.ratio.is_some()) {
            body += &bars(line, y);
            y += LINE_HEIGHT;
        }
    }
    let height = y + 10;
    Ok(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height}' viewBox='0 0 {WIDTH} {height}'>\n\
         {STYLE}\n<rect class='background' width='100%' height='100%' rx='6'/>\n{}{}{body}</svg>\n",
        legend(),
        axis(y)?
    ))
}

fn position(ratio: f64) -> f64 {
    (CENTRE + PIXELS_PER_DECADE * ratio.clamp(TICKS[0], TICKS[TICKS.len() - 1]).log10()).round()
}

fn legend() -> String {
    [
        text(12.0, 24, "font-weight='bold'", "Ratio to the baseline (logarithmic)"),
        bar(12.0, 14.0, 38, Fsync::Native),
        text(32.0, 48, "", "native"),
        bar(96.0, 14.0, 38, Fsync::Delayed),
        text(116.0, 48, "", "+ 3 ms for each fsync"),
        text(BASELINE_COLUMN, HEADER_HEIGHT - 8, "", "baseline"),
        text(CENTRE - 12.0, 24, "text-anchor='end'", "← Syncline is slower"),
        text(CENTRE + 12.0, 24, "", "Syncline is faster →"),
    ]
    .concat()
}

fn axis(bottom: u32) -> Result<String> {
    let mut svg = String::new();
    for tick in TICKS {
        let x = position(tick);
        let opacity = if tick == 1.0 { 1.0 } else { 0.2 };
        svg += &text(x, HEADER_HEIGHT - 8, "text-anchor='middle'", &tick.to_string());
        writeln!(
            svg,
            "<line x1='{x}' x2='{x}' y1='{HEADER_HEIGHT}' y2='{bottom}' opacity='{opacity}'/>"
        )?;
    }
    Ok(svg)
}

fn bars(line: &Line, top: u32) -> String {
    let mut svg =
        format!("<line x1='24' x2='{}' y1='{top}' y2='{top}' opacity='0.2'/>\n", WIDTH - 12);
    svg += &text(24.0, top + 18, "", &line.title);
    svg += &text(BASELINE_COLUMN, top + 18, "opacity='0.7'", line.baseline);
    let records: Vec<_> = std::iter::once(line.native).chain(line.delayed).collect();
    let mut y = top + (LINE_HEIGHT - BAR_HEIGHT * records.len() as u32) / 2;
    for record in records {
        let Some(end) = record.ratio.map(position) else { continue };
        svg += &bar(end.min(CENTRE), (end - CENTRE).abs().max(1.0), y, record.fsync);
        let (x, anchor) = if end < CENTRE { (end - 4.0, "end") } else { (end + 4.0, "start") };
        let attributes = format!("font-size='11' text-anchor='{anchor}'");
        svg += &text(x, y + BAR_HEIGHT - 2, &attributes, &record.ratio_text());
        y += BAR_HEIGHT;
    }
    svg
}

fn bar(x: f64, width: f64, y: u32, fsync: Fsync) -> String {
    let colour = match fsync {
        Fsync::Native => "#2f81f7",
        Fsync::Delayed => "#d98a1f",
    };
    format!("<rect x='{x}' y='{y}' width='{width}' height='{}' fill='{colour}'/>\n", BAR_HEIGHT - 1)
}

fn text(x: f64, y: u32, attributes: &str, markdown: &str) -> String {
    let content = markdown.replace('`', "").replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x}' y='{y}' {attributes}>{content}</text>\n")
}
