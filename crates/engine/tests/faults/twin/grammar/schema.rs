//! What there is, as the writer's catalogue describes it.

use std::rc::Rc;

#[derive(Debug, Clone)]
pub struct Column {
    pub name: String,
    pub kind: String,
    pub not_null: bool,
    /// Its place in the primary key, from 1; 0 if it is not part of it.
    pub key: i64,
    /// As `pragma_table_xinfo` has it: 0 is stored and written by clients.
    pub hidden: i64,
}

/// A table or a view.
#[derive(Debug, Clone)]
pub struct Table {
    pub name: String,
    pub sql: String,
    pub columns: Vec<Column>,
    pub is_view: bool,
}

impl Table {
    pub fn is_virtual(&self) -> bool {
        self.sql.get(..14).is_some_and(|start| start.eq_ignore_ascii_case("CREATE VIRTUAL"))
    }

    pub fn is_without_rowid(&self) -> bool {
        self.sql.to_ascii_uppercase().contains("WITHOUT ROWID")
    }

    pub fn is_strict(&self) -> bool {
        self.sql.to_ascii_uppercase().trim_end().ends_with("STRICT")
    }

    pub fn has_key(&self) -> bool {
        self.columns.iter().any(|c| c.key > 0)
    }

    /// What an INSERT may name.
    pub fn stored(&self) -> Vec<Column> {
        self.columns.iter().filter(|c| c.hidden == 0).cloned().collect()
    }

    pub fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|c| c.name.to_lowercase() == name.to_lowercase())
    }

    /// A name that addresses the rowid.
    pub fn rowid(&self) -> Option<&'static str> {
        ["rowid", "_rowid_", "oid"].into_iter().find(|name| !self.has_column(name))
    }

    /// The columns and constraints, from the bracket on; none if it was made by CREATE … AS.
    pub fn body(&self) -> Option<&str> {
        let at = self.sql.find('(')?;
        (!self.sql.contains(" AS ")).then_some(&self.sql[at..])
    }
}

#[derive(Debug, Default)]
pub struct Schema {
    pub tables: Vec<Rc<Table>>,
    pub views: Vec<Rc<Table>>,
    pub indexes: Vec<String>,
    pub triggers: Vec<String>,
}

impl Schema {
    /// Tables that are neither virtual nor a virtual table's own.
    pub fn ordinary(&self) -> Vec<Rc<Table>> {
        let is_ordinary = |t: &&Rc<Table>| !t.is_virtual() && !self.is_shadow(&t.name);
        self.tables.iter().filter(is_ordinary).cloned().collect()
    }

    pub fn is_shadow(&self, name: &str) -> bool {
        let mut virtual_tables = self.tables.iter().filter(|t| t.is_virtual());
        virtual_tables.any(|t| name.strip_prefix(&t.name).is_some_and(|rest| rest.starts_with('_')))
    }
}
