//! Decides whether the differences of B's schema allow a cut-over, and removes those that `--create` can.

use syncline_base::error::Result;

use super::finish::incomplete;
use super::follower::Follower;
use super::schemas::compare;
use super::state::TableState;
use crate::endpoint::Engine;
use crate::endpoint::ddl::{Effect, SchemaDifference, is_refusal};
use crate::schema::bare;
use crate::sides::Sides;

/// Whether a table's first load is unfinished, or B still lacks the constraints that follow it.
pub(super) fn is_loading(follower: &mut Follower) -> Result<bool> {
    let tables = follower.tables.clone();
    Ok(follower.states.all().iter().any(TableState::is_loading)
        || !bare::pending(&mut follower.sides(), &tables.pairs)?.is_empty())
}

/// The differences at a cut-over.
pub(super) struct Review {
    of_tables: Vec<SchemaDifference>,
    of_large_objects: Option<SchemaDifference>,
    accepted: Vec<String>,
    may_carry: bool,
}

impl Review {
    /// Only the final review reads the contents of large objects.
    pub fn of(follower: &mut Follower, is_final: bool) -> Result<Review> {
        Ok(Review {
            of_tables: compare_now(follower)?,
            of_large_objects: large_objects(&mut follower.sides(), is_final)?,
            accepted: follower.options.accepted_differences.clone(),
            may_carry: follower.options.create,
        })
    }

    fn all(&self) -> impl Iterator<Item = &SchemaDifference> {
        self.of_tables.iter().chain(&self.of_large_objects)
    }

    /// The harmful differences that the user has not accepted, with their names, and whether `--create` can remove them.
    fn harms(&self) -> impl Iterator<Item = (&SchemaDifference, &str, bool)> {
        self.all().filter_map(|difference| {
            let Effect::Harm { name, is_carried } = &difference.effect else { return None };
            let covers = |accepted: &String| {
                name.strip_prefix(accepted)
                    .is_some_and(|it| it.is_empty() || it.starts_with([':', '.']))
            };
            (!self.accepted.iter().any(covers)).then_some((difference, name.as_str(), *is_carried))
        })
    }

    /// Fails for the harmful differences that [`Self::carry_over`] will not remove.
    pub fn ensure_harmless(&self) -> Result<()> {
        self.refuse(None)
    }

    /// `failure` is the reason why B could not be corrected.
    fn refuse(&self, failure: Option<&str>) -> Result<()> {
        let will_carry = self.may_carry && failure.is_none();
        let harms: Vec<_> =
            self.harms().filter(|(.., is_carried)| !(will_carry && *is_carried)).collect();
        if harms.is_empty() {
            return Ok(());
        }
        let mut lines =
            Vec::from_iter(failure.map(|it| format!("--create cannot correct B: {it}")));
        lines.extend(harms.iter().map(|(difference, name, _)| format!("[{name}] {difference}")));
        let is_create_useful = !self.may_carry && harms.iter().any(|(.., is_carried)| *is_carried);
        let create = if is_create_useful {
            " (--create runs the statements that only add to it)"
        } else {
            ""
        };
        Err(incomplete(&lines.join("\n  ")).hint(format!(
            "correct B{create}, or accept a difference by the name in its brackets with --accept-difference NAME, \
             and run the same command again"
        )))
    }

    /// Runs the fixes, in one transaction where B allows that, and checks B again. Returns what they have corrected.
    pub fn carry_over(&mut self, follower: &mut Follower) -> Result<Vec<String>> {
        let (corrected, fixes): (Vec<String>, Vec<String>) =
            self.harms().filter_map(|(it, ..)| Some((it.what.clone(), it.fix.clone()?))).unzip();
        if fixes.is_empty() {
            return Ok(corrected);
        }
        assert!(
            self.may_carry && self.harms().all(|(.., is_carried)| is_carried),
            "other fixes are only printed"
        );
        let failure = match follower.target().create(&fixes) {
            Ok(()) => "its statements had no effect".to_owned(),
            Err(error) if is_refusal(&error) => error.message().to_owned(),
            Err(error) => return Err(error),
        };
        self.of_tables = compare_now(follower)?;
        self.refuse(Some(&failure)).map(|()| corrected)
    }

    pub fn differences(&self) -> Vec<String> {
        self.all().filter(|it| it.effect != Effect::Omission).map(ToString::to_string).collect()
    }

    pub fn omissions(&self) -> Vec<String> {
        self.all().filter(|it| it.effect == Effect::Omission).map(ToString::to_string).collect()
    }
}

/// B may have changed since the tables were paired.
fn compare_now(follower: &mut Follower) -> Result<Vec<SchemaDifference>> {
    let mut pairs = follower.pairs().to_vec();
    for table in follower.target().tables()? {
        if let Some(pair) = pairs.iter_mut().find(|pair| pair.b.name == table.name) {
            pair.b = table;
        }
    }
    compare(&mut follower.sides(), &pairs)
}

/// Every object counts, because a column of any type may have its number.
fn large_objects(sides: &mut Sides<'_>, with_hashes: bool) -> Result<Option<SchemaDifference>> {
    let in_a = sides.a.large_objects(with_hashes)?;
    if in_a.is_empty() {
        return Ok(None);
    }
    let in_b = sides.b.large_objects(with_hashes)?;
    let (mut wrong, mut unread) = (Vec::new(), Vec::new());
    for (oid, own) in &in_a {
        match (own, in_b.get(oid)) {
            (Some(own), Some(Some(other))) if own == other => {}
            (_, None) | (Some(_), Some(Some(_))) => wrong.push(oid),
            (None, Some(_)) | (_, Some(None)) => unread.push(oid),
        }
    }
    let some = |oids: &[&u32]| format!("{} of A's large objects, such as {}", oids.len(), oids[0]);
    let what = if !wrong.is_empty() {
        let advice = match sides.b.engine() {
            Engine::Postgres => {
                "unlink those that B has, and run `pg_dump --data-only --blobs --exclude-schema='*' A | psql B`"
            }
            Engine::Mysql | Engine::Sqlite => {
                "store their contents in columns of the type bytea in A"
            }
        };
        format!("{}, are missing or differ in B; {advice}", some(&wrong))
    } else if with_hashes && !unread.is_empty() {
        format!(
            "the user in A's or B's URL may not read {}, so their contents are not compared",
            some(&unread)
        )
    } else {
        return Ok(None);
    };
    let effect = match wrong.is_empty() {
        true => Effect::Minor,
        false => Effect::Harm { name: "large-objects".into(), is_carried: false },
    };
    Ok(Some(SchemaDifference { what, fix: None, effect }))
}
