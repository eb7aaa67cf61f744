//! CREATE INDEX.

use super::{Grammar, quoted};

impl Grammar {
    pub(super) fn create_index(&mut self) -> Option<String> {
        let table = self.ordinary_table()?;
        let count = 1 + self.dice.below(2);
        let parts: Vec<String> = (0..count)
            .map(|_| {
                let c = quoted(&self.dice.pick(&table.columns).name);
                match self.dice.below(6) {
                    0 => c,
                    1 => format!("{c} DESC"),
                    2 => format!("{c} COLLATE NOCASE"),
                    3 => format!("lower({c})"),
                    4 => format!("{c} + 1"),
                    _ => format!("({})", self.expression(&table)),
                }
            })
            .collect();
        let unique = self.maybe(0.3, "UNIQUE ");
        let c = quoted(&self.dice.pick(&table.columns).name);
        let condition = self.one(&[
            "",
            "",
            &format!(" WHERE {c} IS NOT NULL"),
            &format!(" WHERE {c} > 3"),
            &format!(" WHERE {c} LIKE 'a%'"),
        ]);
        let (name, on) = (self.fresh_name("i"), self.reference(&table.name));
        Some(format!("CREATE {unique}INDEX {name} ON {on} ({}){condition}", parts.join(", ")))
    }
}
