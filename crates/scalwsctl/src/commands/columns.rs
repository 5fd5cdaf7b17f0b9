//! Renders tables with aligned columns and sanitized cells.

use crate::output::{Paint, clean};

/// A cell style, such as [`Paint::bad`].
pub(super) type Tone = fn(Paint, &str) -> String;

pub(super) struct Cell(String, Tone);

pub(super) fn cell(text: &str) -> Cell {
    toned(text, |_, text| text.to_owned())
}

pub(super) fn toned(text: &str, tone: Tone) -> Cell {
    Cell(clean(text), tone)
}

/// Renders a table, omitting columns that are empty in every row.
pub(super) fn render<const N: usize>(titles: [&str; N], rows: &[[Cell; N]], paint: Paint) -> String {
    let width = |column: usize| {
        let widest = rows.iter().map(|row| row[column].0.chars().count()).max().filter(|widest| *widest > 0)?;
        Some((column, widest.max(titles[column].len())))
    };
    let widths: Vec<(usize, usize)> = (0..N).filter_map(width).collect();
    let titles = titles.map(|title| toned(title, Paint::strong));
    let mut out = String::new();
    for row in rows.first().map(|_| &titles).into_iter().chain(rows) {
        let mut line = String::new();
        for (column, width) in &widths {
            let Cell(text, tone) = &row[*column];
            line += &tone(paint, text);
            line += &" ".repeat(width + 2 - text.chars().count());
        }
        out += line.trim_end();
        out.push('\n');
    }
    out
}

/// Truncates `rows` to one screen unless `wide` is set, and returns a line that summarizes the rest.
pub(super) fn shorten<T>(rows: &mut Vec<T>, wide: bool, is_well: impl Fn(&T) -> bool) -> String {
    const ROWS: usize = 20;
    if wide || rows.len() <= ROWS {
        return String::new();
    }
    let rest = rows.split_off(ROWS);
    match rest.iter().filter(|row| !is_well(row)).count() {
        0 => format!("and {} more, all healthy (-o wide)\n", rest.len()),
        unwell => format!("and {} more, {unwell} of them unhealthy (-o wide)\n", rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_unhealthy_rows_are_counted() {
        let rest = |wide, well_from| shorten(&mut (0..30).collect(), wide, |row: &u8| *row >= well_from);
        assert_eq!(rest(false, 3), "and 10 more, all healthy (-o wide)\n");
        assert_eq!(rest(false, 22), "and 10 more, 2 of them unhealthy (-o wide)\n");
        assert_eq!(rest(true, 22), "");
    }
}
