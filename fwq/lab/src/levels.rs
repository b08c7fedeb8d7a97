//! The table that compares instructions under the module's levels of trust with vendor Linux's.

/// Each row has a name, and the instructions on vendor Linux, with the open module, and under the guard.
pub fn table<'a>(manner: &str, rows: impl Iterator<Item = (&'a str, [u64; 3])>) -> String {
    let title = format!("instructions, {manner}");
    let mut text = format!("{title:34}{:>13}{:>15}  times{:>15}  times\n", "vendor Linux", "open", "guarded");
    for (name, [vendor, open, guarded]) in rows {
        let [open, guarded] = [open, guarded].map(|insns| format!("{insns:15}{:7.3}", insns as f64 / vendor as f64));
        text += &format!("{name:34}{vendor:13}{open}{guarded}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_level_is_compared_with_vendor_linux() {
        let table = super::table("decoupled", [("getppid", [200, 300, 202])].into_iter());
        let row: Vec<&str> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(row, ["getppid", "200", "300", "1.500", "202", "1.010"]);
    }
}
