//! Rows in aligned columns. Every cell is cleaned on its way in.

use crate::output::{Paint, clean};

/// How a cell is painted, such as [`Paint::bad`].
pub(super) type Tone = fn(Paint, &str) -> String;

/// One cell.
pub(super) struct Cell(String, Tone);

pub(super) fn cell(text: &str) -> Cell {
    toned(text, |_, text| text.to_owned())
}

pub(super) fn toned(text: &str, tone: Tone) -> Cell {
    Cell(clean(text), tone)
}

/// The lines of a table. A column that is empty in every row is left out.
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

/// Shortens a list that has the worst first to what fits a screen, unless it is to be `wide`; gives the line that says so.
pub(super) fn shorten<T>(rows: &mut Vec<T>, wide: bool, is_well: impl Fn(&T) -> bool) -> String {
    const ROWS: usize = 20;
    if wide || rows.len() <= ROWS {
        return String::new();
    }
    let rest = rows.split_off(ROWS);
    match rest.iter().filter(|row| !is_well(row)).count() {
        0 => format!("and {} more, all well (-o wide)\n", rest.len()),
        unwell => format!("and {} more, {unwell} of them not well (-o wide)\n", rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_out_is_counted_and_never_taken_for_well() {
        let rest = |wide, well_from| shorten(&mut (0..30).collect(), wide, |row: &u8| *row >= well_from);
        assert_eq!(rest(false, 3), "and 10 more, all well (-o wide)\n");
        assert_eq!(rest(false, 22), "and 10 more, 2 of them not well (-o wide)\n");
        assert_eq!(rest(true, 22), "");
    }
}
