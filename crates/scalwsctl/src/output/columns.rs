//! Renders tables with aligned columns and sanitized cells.

use super::{Paint, sanitize};

/// A cell style, such as [`Paint::bad`].
pub(crate) type Style = fn(Paint, &str) -> String;

pub(crate) struct Cell(String, Style);

pub(crate) fn cell(text: &str) -> Cell {
    styled(text, |_, text| text.to_owned())
}

pub(crate) fn styled(text: &str, style: Style) -> Cell {
    Cell(sanitize(text), style)
}

/// Renders a table, omitting columns that are empty in every row.
pub(crate) fn render<const N: usize>(titles: [&str; N], rows: &[[Cell; N]], paint: Paint) -> String {
    let width = |column: usize| {
        let widest = rows.iter().map(|row| row[column].0.chars().count()).max().filter(|widest| *widest > 0)?;
        Some((column, widest.max(titles[column].len())))
    };
    let widths: Vec<(usize, usize)> = (0..N).filter_map(width).collect();
    let titles = titles.map(|title| styled(title, Paint::strong));
    let mut out = String::new();
    for row in rows.first().map(|_| &titles).into_iter().chain(rows) {
        let mut line = String::new();
        for (column, width) in &widths {
            let Cell(text, style) = &row[*column];
            line += &style(paint, text);
            line += &" ".repeat(width + 2 - text.chars().count());
        }
        out += line.trim_end();
        out.push('\n');
    }
    out
}

/// Truncates `rows` to one screen unless `wide` is set, and returns a line that summarizes the rest.
pub(crate) fn truncate<T>(rows: &mut Vec<T>, wide: bool, is_healthy: impl Fn(&T) -> bool) -> String {
    const ROWS: usize = 20;
    if wide || rows.len() <= ROWS {
        return String::new();
    }
    let rest = rows.split_off(ROWS);
    match rest.iter().filter(|row| !is_healthy(row)).count() {
        0 => format!("and {} more, all healthy (-o wide)\n", rest.len()),
        unhealthy => format!("and {} more, {unhealthy} of them unhealthy (-o wide)\n", rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_unhealthy_rows_are_counted() {
        let rest = |wide, healthy_from| truncate(&mut (0..30).collect(), wide, |row: &u8| *row >= healthy_from);
        assert_eq!(rest(false, 3), "and 10 more, all healthy (-o wide)\n");
        assert_eq!(rest(false, 22), "and 10 more, 2 of them unhealthy (-o wide)\n");
        assert_eq!(rest(true, 22), "");
    }
}
