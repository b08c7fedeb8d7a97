//! The parts of pages that `tacet noise` and the lab share.

use minijinja::{Environment, value::Serde};
use serde::Serialize;

use crate::error::{Error, Result};

/// A page of ours: the template `name`, filled.
pub fn fill(name: &'static str, template: &'static str, page: &impl Serialize) -> Result<String> {
    let mut environment = Environment::new();
    let fail = |e: minijinja::Error| Error::Plot(e.to_string());
    environment.add_template("style.css", include_str!("../templates/style.css")).map_err(fail)?;
    environment.add_template(name, template).map_err(fail)?;
    environment.get_template(name).and_then(|t| t.render(Serde(page))).map_err(fail)
}

/// With thousands separated.
pub fn table_number(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (i, c) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(c);
    }
    out
}
