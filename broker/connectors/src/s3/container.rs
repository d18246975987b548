//! The formats of an object that holds many outputs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use shard_rules::{Output, Value};
use utoipa::ToSchema;

use crate::skeleton::json_of;

/// Format of an aggregated object.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Container {
    #[serde(rename = "type")]
    format: Format,
    /// The first columns of a CSV file. Other fields follow in alphabetical order.
    column_order: Vec<String>,
}

/// CSV with a header line, or one JSON object per line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Format {
    #[default]
    Csv,
    JsonLines,
}

/// One output: named cells for CSV, or else one part without a name.
pub(super) type Parts = Vec<(String, Vec<u8>)>;

impl Container {
    pub(super) const fn content_type(&self) -> &'static str {
        match self.format {
            Format::Csv => "text/csv",
            Format::JsonLines => "application/jsonl",
        }
    }

    pub(super) fn render(&self, output: &Output<'_>) -> Result<Parts, String> {
        // For CSV too: it bounds the size of the output, and checks that all of it is text.
        let json = output.to_exact_json().map_err(|error| error.to_string())?;
        let (Format::Csv, Value::Map(fields)) = (self.format, output.value()) else {
            return Ok(vec![(String::new(), [json, b"\n"].concat())]);
        };
        let cells = fields.iter().map(|(name, value)| {
            let value = json_of(value);
            let cell = match value.as_str() {
                Some(text) => text.to_owned(),
                None if value.is_null() => String::new(),
                None => value.to_string(),
            };
            (
                String::from_utf8_lossy(name).into_owned(),
                cell.into_bytes(),
            )
        });
        Ok(cells.collect())
    }

    pub(super) fn write(&self, records: &[&Parts]) -> csv::Result<Vec<u8>> {
        let mut object = Vec::new();
        let parts = records.iter().copied().flatten();
        if self.format == Format::JsonLines {
            parts.for_each(|(_, line)| object.extend_from_slice(line));
            return Ok(object);
        }
        let others: BTreeSet<_> = parts.map(|(name, _)| name).collect();
        let others = others
            .into_iter()
            .filter(|name| !self.column_order.contains(name));
        let columns: Vec<_> = self.column_order.iter().chain(others).collect();
        let mut writer = csv::Writer::from_writer(&mut object);
        writer.write_record(&columns)?;
        for cells in records {
            writer.write_record(columns.iter().map(|&column| {
                let cell = cells.iter().find(|(name, _)| name == column);
                cell.map_or(&[][..], |(_, cell)| cell)
            }))?;
        }
        writer.flush()?;
        drop(writer);
        Ok(object)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::{with_binary, with_output};

    fn object(container: serde_json::Value) -> String {
        let container: Container = serde_json::from_value(container).unwrap();
        let records = [
            json!({"a": "x,\"y\"\n", "z": 1.5}),
            json!({"b": [1, 2], "z": null}),
        ];
        let records =
            records.map(|it| with_output(&it, |output| container.render(output).unwrap()));
        String::from_utf8(container.write(&records.each_ref()).unwrap()).unwrap()
    }

    #[test]
    fn csv_has_the_columns_of_all_records_and_quotes_values() {
        let csv = object(json!({"type": "csv", "column_order": ["z"]}));
        assert_eq!(csv, "z,a,b\n1.5,\"x,\"\"y\"\"\n\",\n,,\"[1,2]\"\n");
    }

    #[test]
    fn bytes_that_are_not_text_are_rejected() {
        for format in ["csv", "json_lines"] {
            let container: Container = serde_json::from_value(json!({"type": format})).unwrap();
            let error = with_binary(|output| container.render(output)).unwrap_err();
            assert!(error.contains("`raw` is not UTF-8"), "{error}");
        }
    }

    #[test]
    fn json_lines_has_one_line_per_record() {
        let lines = object(json!({"type": "json_lines"}));
        assert_eq!(
            lines,
            "{\"a\":\"x,\\\"y\\\"\\n\",\"z\":1.5}\n{\"b\":[1,2],\"z\":null}\n"
        );
    }
}
