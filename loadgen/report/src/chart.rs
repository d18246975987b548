//! SVG line and bar charts with axes, legends and tooltips.
//!
//! Colours come from the light, dark and print styles of [`crate::page`], so a chart must be
//! embedded in such a page.

mod axis;
mod bar_chart;
mod downsample;
mod drawing;
mod line_chart;

pub use axis::{Axis, Scale};
pub use bar_chart::{Bar, BarChart, BarGroup};
pub use line_chart::{Band, Line, LineChart, Stroke};
