//! Compares what a table does beyond its columns and constraints: triggers, `ON UPDATE`, row-level security, collations,
//! and the features that `--create` leaves out.
//!
//! Left out: what a trigger does. It only needs a counterpart of its name, and within one engine, of its events. And a
//! key that ignores accents only needs one that ignores case.

use xxhash_rust::xxh3::xxh3_64;

use super::super::table::RowSecurity;
use super::super::{Column, Engine, Table, Type};
use super::allowlist::has_lost_its_type;
use super::defaults::{DefaultOutcome, DefaultValue, default_for};
use super::differences::{Effect, SchemaComparison, foldings, index_body};
use super::omissions::{foreign_key, never_translated, unique};
use super::tokens::{DdlToken, name, table_name, text, tokenize, uses_column};
use super::types::is_harmless_in;
use super::{TableDefinition, are_same};

/// What the names of the triggers that stand in for `ON UPDATE CURRENT_TIMESTAMP` begin with.
pub(crate) const ON_UPDATE_TRIGGER: &str = "_syncline_on_update_";

/// The features without which B would store, delete or show other rows, by the beginnings of their descriptions.
const HARMFUL: [(&str, &str); 8] = [
    ("EXCLUDE ", "exclusion"),
    ("WITHOUT OVERLAPS", "exclusion"),
    ("NULLS NOT DISTINCT", "unique-index"),
    ("ON CONFLICT", "on-conflict"),
    ("INHERITS", "inheritance"),
    ("WITH SYSTEM VERSIONING", "versioning"),
    ("the rule ", "rule"),
    ("the sharing of the sequence", "default"),
];

impl SchemaComparison<'_> {
    pub fn behaviour(&mut self) {
        self.stricter_keys();
        self.triggers();
        self.touched_columns();
        self.row_security();
        self.features();
    }

    fn triggers(&mut self) {
        let SchemaComparison { a, b, to, .. } = *self;
        for own in a.user_triggers() {
            if b.triggers.iter().any(|other| other.eq_ignore_ascii_case(own)) {
                let events = [a, b].map(|table| {
                    let mut described = table.described_triggers().iter();
                    Some(&described.find(|it| it.name.eq_ignore_ascii_case(own))?.events)
                });
                if self.of_a.engine == to
                    && matches!(events, [Some(in_a), Some(in_b)] if in_a != in_b)
                {
                    self.harm(
                        "trigger",
                        own,
                        &format!("the trigger {own} has other events in B"),
                        None,
                    );
                }
                continue;
            }
            let is_disabled = b.described_triggers().iter().any(|other| other.name == *own);
            let fix = self.alter_table(&format!("ENABLE TRIGGER {}", name(own, to)));
            let what =
                format!("B lacks the trigger {own}, which must not run there before the cut-over");
            self.harm("trigger", own, &what, fix.filter(|_| is_disabled)).carried_if(true);
        }
    }

    /// MySQL's `ON UPDATE CURRENT_TIMESTAMP`, for which a trigger can stand in.
    fn touched_columns(&mut self) {
        let SchemaComparison { a, b, of_a, of_b, .. } = *self;
        for column in &a.columns {
            let Some(copy) = b.column(&column.name) else { continue };
            let own = &column.name;
            let has_clause = |it: &TableDefinition| it.column(own).is_some_and(|it| it.is_touched);
            let has_trigger = |table: &Table| {
                let mut columns = table.described_triggers().iter().flat_map(|it| &it.on_update);
                columns.any(|it| it.eq_ignore_ascii_case(own))
            };
            let clause = format!("ON UPDATE CURRENT_TIMESTAMP of {own}");
            if has_clause(of_a) && !has_clause(of_b) && !has_trigger(b) {
                let fix = self.touch_statements(copy);
                self.harm("on-update", own, &format!("B lacks {clause}"), fix).carried_if(true);
            } else if has_clause(of_b) && !has_clause(of_a) && !has_trigger(a) {
                self.harm("on-update", own, &format!("only B has {clause}"), None);
            }
        }
    }

    /// Triggers for PostgreSQL. As in MySQL, the column keeps its value if the row does not change, or if the statement
    /// assigns to the column, as those of a sync do. Only a trigger of its own can tell the latter, and that one runs first.
    fn touch_statements(&self, column: &Column) -> Option<String> {
        let to = Some(self.to).filter(|to| *to == Engine::Postgres)?;
        let now = [DdlToken::Word("current_timestamp".into())];
        let DefaultOutcome::Value(DefaultValue::Expression(now)) =
            default_for(&now, column, Engine::Mysql, to)
        else {
            return None;
        };
        let hash = xxh3_64(format!("{}.{}", self.b.name, column.name).as_bytes());
        let function = format!("{ON_UPDATE_TRIGGER}{hash:016x}");
        let table = table_name(&self.b.name, to);
        let own = syncline_base::change::quoted(&column.name);
        // In a BEFORE trigger, NEW lacks the generated columns. Their names are only data, so that they can be dropped.
        let generated = self.b.columns.iter().filter(|it| it.generated);
        let generated = String::from_iter(generated.map(|it| format!(" - {}", text(&it.name, to))));
        let has_changed = match generated.is_empty() {
            true => "NEW *<> OLD".to_owned(),
            false => {
                format!("(to_jsonb(NEW){generated})::text <> (to_jsonb(OLD){generated})::text")
            }
        };
        let body = format!(
            "BEGIN IF TG_NARGS = 0 AND current_setting('syncline.assigned', true) IS DISTINCT FROM 'on' AND {has_changed} \
             THEN NEW.{own} := {now}; END IF; \
             PERFORM set_config('syncline.assigned', CASE TG_NARGS WHEN 0 THEN 'off' ELSE 'on' END, true); RETURN NEW; END"
        );
        let rest = format!(
            "ON {table} FOR EACH ROW WHEN (NEW.{own} IS NOT DISTINCT FROM OLD.{own}) EXECUTE FUNCTION {function}"
        );
        Some(format!(
            "CREATE OR REPLACE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql AS {}; \
             CREATE TRIGGER {function}_1 BEFORE UPDATE OF {own} {rest}({}); \
             CREATE TRIGGER {function}_2 BEFORE UPDATE {rest}()",
            text(&body, to),
            text(&column.name, to)
        ))
    }

    /// Policies are matched by what they say, not by their names.
    fn row_security(&mut self) {
        let SchemaComparison { a, b, to, .. } = *self;
        let [own, other] = [a, b].map(|table| table.details.as_ref()?.row_security.as_ref());
        let Some(own) = own.filter(|it| it.is_enabled) else {
            if other.is_some_and(|it| it.is_enabled) {
                let fix = self.alter_table("DISABLE ROW LEVEL SECURITY");
                self.harm("row-security", "", "only B has row-level security", fix);
            }
            return;
        };
        if to != Engine::Postgres {
            self.harm("row-security", "", &format!("{to} has no row-level security"), None);
            return;
        }
        let table = table_name(&b.name, to);
        let mut fixes = Vec::new();
        let none = RowSecurity::default();
        let in_b = other.unwrap_or(&none);
        let lacks =
            |side: &RowSecurity, clauses: &str| side.policies.iter().all(|it| it.1 != clauses);
        for (policy, _) in in_b.policies.iter().filter(|it| lacks(own, &it.1)) {
            fixes.push(format!("DROP POLICY {} ON {table}", name(policy, to)));
        }
        let mut is_safe = fixes.is_empty();
        for (policy, clauses) in own.policies.iter().filter(|it| lacks(in_b, &it.1)) {
            is_safe &= is_harmless_policy(a, clauses);
            fixes.push(format!("CREATE POLICY {} ON {table} {clauses}", name(policy, to)));
        }
        if !in_b.is_enabled {
            fixes.extend(self.alter_table("ENABLE ROW LEVEL SECURITY"));
        }
        let force = self.alter_table("FORCE ROW LEVEL SECURITY");
        match (&own.exempt_owner, &in_b.exempt_owner) {
            (None, Some(_)) => fixes.extend(force),
            // Only the user knows whether that role is the application's, or one that must see all rows.
            (Some(owner), Some(other)) if owner != other => {
                let what = format!(
                    "the policies do not bind the table's owner, which is {owner} in A, but {other} in B"
                );
                self.harm("row-security", "owner", &what, force);
            }
            _ => {}
        }
        if !fixes.is_empty() {
            let fix = Some(fixes.join("; "));
            self.harm("row-security", "", "B lacks A's row-level security", fix)
                .carried_if(is_safe);
        }
    }

    fn has_lost_folding(&self, column: &str) -> bool {
        self.a.column(column).is_some_and(|it| equates_cases(it, self.of_a))
            && self.b.column(column).is_some_and(|it| {
                matches!(it.kind, Type::Text { .. } | Type::Stored) && !ignores_case(it, self.of_b)
            })
    }

    /// Removes those of B's computed unique `indexes` that stand in for a key of A.
    pub fn case_insensitive_keys(&mut self, indexes: &mut Vec<String>) {
        let SchemaComparison { a, b, of_a, to, .. } = *self;
        for key in a.keys().filter(|key| key.iter().all(|it| b.column(it).is_some())) {
            let folds = |own: &String| a.column(own).is_some_and(|it| equates_cases(it, of_a));
            if to == Engine::Sqlite && of_a.engine != to && key.iter().any(folds) {
                let what = format!("in {}, SQLite can ignore only the case of A to Z", unique(key));
                self.harm("ascii-case", &key.join("+"), &what, None);
            }
            let lost: Vec<&String> = key.iter().filter(|it| self.has_lost_folding(it)).collect();
            if lost.is_empty() {
                continue;
            }
            if let Some(at) = indexes.iter().position(|sql| self.folds(sql, key, lost.len())) {
                indexes.remove(at);
                continue;
            }
            // SQLite's NOCASE knows only ASCII, and B must not become stricter.
            let is_ascii = of_a.engine == Engine::Sqlite && to == Engine::Postgres;
            let collate = if is_ascii { " COLLATE \"C\"" } else { "" };
            let part = |own: &String| {
                let named = self.list(b, std::slice::from_ref(own)).unwrap_or_default();
                if lost.contains(&own) { format!("lower({named}{collate})") } else { named }
            };
            let parts = key.iter().map(part).collect::<Vec<_>>().join(", ");
            let table = table_name(&b.name, to);
            let mut fix = match to {
                Engine::Postgres => Some(format!("CREATE UNIQUE INDEX ON {table} ({parts})")),
                Engine::Sqlite => {
                    let index = name(&format!("{}_{}_lower", b.name, key.join("_")), to);
                    Some(format!("CREATE UNIQUE INDEX {index} ON {table} ({parts})"))
                }
                Engine::Mysql => None,
            };
            // Other collations that call different texts equal need not ignore case.
            let is_known = |own: &&String| match of_a.engine {
                Engine::Mysql => true,
                Engine::Postgres => a.column(own).is_some_and(|it| it.declared.ends_with("citext")),
                Engine::Sqlite => a.made_by.concat().to_ascii_uppercase().contains("NOCASE"),
            };
            let is_known = lost.iter().all(is_known);
            let mut what = format!("{} ignores case only in A", unique(key));
            if !is_known && [of_a.engine, to] == [Engine::Postgres; 2] {
                what += "; create A's collation in B, and give it to the column";
                fix = None;
            }
            self.harm("case", &key.join("+"), &what, fix).carried_if(is_known);
        }
    }

    /// Whether B's index covers all rows and exactly these columns, and folds the case of at least `count` of them.
    fn folds(&self, index: &str, key: &[String], count: usize) -> bool {
        let tokens = index_body(index, self.to);
        let is_in_key = |own: &str| key.iter().any(|it| it.eq_ignore_ascii_case(own));
        foldings(&tokens) >= count
            && !tokens.iter().any(|it| it.is("WHERE"))
            && self.b.columns.iter().all(|it| uses_column(&tokens, &it.name) == is_in_key(&it.name))
    }

    /// The keys that both sides have, but with which B refuses writes that A accepts.
    fn stricter_keys(&mut self) {
        let SchemaComparison { a, b, of_a, of_b, .. } = *self;
        let has_other_collation = |own: &String| {
            let rules = [(a, of_a), (b, of_b)].map(|(table, definition)| {
                table
                    .column(own)
                    .filter(|it| equates_cases(it, definition))
                    .and_then(collation_rules)
            });
            matches!(rules, [Some(in_a), Some(in_b)] if in_a != in_b)
        };
        for key in a.keys().filter(|key| b.keys().any(|other| are_same(key, other))) {
            let mut harm = |what| {
                _ = self.harm("stricter", &key.join("+"), &format!("{} {what}", unique(key)), None)
            };
            if !of_b.timing(key).starts_with(of_a.timing(key)) {
                harm(format!("is{} only in A", of_a.timing(key)));
            } else if key.iter().any(has_other_collation) {
                harm("has another collation in B, under which more texts may be equal".into());
            }
        }
        for key in &a.foreign_keys {
            let Some(in_b) = of_b.reference(&key.columns) else { continue };
            let what = if of_a.is_deferred(&key.columns) && !in_b.is_deferred {
                "is INITIALLY DEFERRED"
            } else if key.columns.iter().any(|it| self.has_lost_folding(it)) {
                "ignores case"
            } else {
                continue;
            };
            let what = format!("{} {what} only in A", foreign_key(key));
            self.harm("stricter", &key.columns.join("+"), &what, None);
        }
    }

    fn features(&mut self) {
        let SchemaComparison { a, b, of_a, of_b, to, .. } = *self;
        let [mut lacking, in_b] = [a, b].map(|table| {
            let unsupported = table.details.iter().flat_map(|it| it.unsupported.clone());
            unsupported.chain(never_translated(table)).collect::<Vec<_>>()
        });
        lacking.retain(|feature| !in_b.contains(feature));
        for column in &a.columns {
            let Some(copy) = b.column(&column.name) else { continue };
            if ignores_case(column, of_a) && !ignores_case(copy, of_b) {
                lacking.push(format!("the case-insensitive collation of {}", column.name));
            }
            if copy.declared != column.declared && has_lost_its_type(column, of_a.engine, to) {
                let declared = column.declared.split(" COLLATE ").next().unwrap_or_default();
                lacking.push(format!("the type {declared} of {}", column.name));
            }
        }
        for feature in lacking {
            match HARMFUL.iter().find(|(start, _)| feature.starts_with(start)) {
                Some((_, kind)) => _ = self.harm(kind, "", &format!("B lacks {feature}"), None),
                None => self.report(&feature, None).effect = Effect::Omission,
            }
        }
    }
}

/// Whether the column's values can be equal in different cases. Those of an ENUM or a SET are spelled like its labels.
fn equates_cases(column: &Column, definition: &TableDefinition) -> bool {
    let has_labels = column.declared.starts_with("enum(") || column.declared.starts_with("set(");
    !has_labels && ignores_case(column, definition)
}

/// MySQL's collation without its character set.
fn collation_rules(column: &Column) -> Option<&str> {
    Some(column.declared.rsplit_once(" COLLATE ")?.1.split_once('_')?.1)
}

/// MySQL's other collations count as folding because they ignore trailing spaces.
fn ignores_case(column: &Column, definition: &TableDefinition) -> bool {
    match definition.engine {
        Engine::Mysql => column.folds_case && column.declared.ends_with("_ci"),
        Engine::Postgres | Engine::Sqlite => {
            column.folds_case || definition.column(&column.name).is_some_and(|it| it.folds_case)
        }
    }
}

/// Policies usually ask who the user is, which other expressions may not.
fn is_harmless_policy(table: &Table, clauses: &str) -> bool {
    let may_precede_bracket = |token: &DdlToken| {
        ["USING", "CHECK", "current_setting", "pg_has_role"].iter().any(|it| token.is(it))
    };
    tokenize(clauses, Engine::Postgres).is_some_and(|mut tokens| {
        tokens
            .iter_mut()
            .filter(|it| may_precede_bracket(it))
            .for_each(|it| *it = DdlToken::Sign(","));
        is_harmless_in(table, &tokens)
    })
}
