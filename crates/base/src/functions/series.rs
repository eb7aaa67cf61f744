//! `generate_series(start, stop, step)`, as in SQLite's shell.
//!
//! rusqlite has one, but it ignores the direction of a negative step, and overflows at the end of the integers.

use std::borrow::Cow;
use std::ffi::{CStr, c_int};

use rusqlite::types::ValueRef;
use rusqlite::vtab::{
    Context, Filters, IndexConstraintOp, IndexInfo, Module, VTab, VTabConfig, VTabConnection,
    VTabCursor,
};
use rusqlite::{Connection, Error, Result, ffi};

/// The arguments are the hidden columns 1 to 3.
const COLUMNS: &CStr = c"CREATE TABLE x (value, start HIDDEN, stop HIDDEN, step HIDDEN)";
const DEFAULT_ARGUMENTS: [i64; 3] = [0, 0xffff_ffff, 1];

pub(super) fn install(connection: &Connection) -> Result<()> {
    const MODULE: Module<Series> = Module::eponymous_only_module();
    connection.create_module("generate_series", &MODULE, None)
}

#[repr(C)]
#[derive(Default)]
struct Series {
    base: ffi::sqlite3_vtab,
}

// SAFETY: only SQLite follows the pointers in `base`, on the thread that has the connection.
unsafe impl Send for Series {}

// SAFETY: the struct is `repr(C)` and begins with SQLite's own.
unsafe impl VTab for Series {
    type Aux = ();
    type Cursor<'a> = SeriesCursor;

    fn connect(
        connection: &mut VTabConnection,
        _: Option<&()>,
        _: &str,
        _: &str,
        _: &str,
        _: &[&str],
    ) -> Result<(Cow<'static, CStr>, Series)> {
        connection.config(VTabConfig::Innocuous)?;
        Ok((COLUMNS.into(), Series::default()))
    }

    /// The plan's number has a bit for each argument that is given.
    fn best_index(&self, plan: &mut IndexInfo) -> Result<bool> {
        let mut given = 0;
        for argument in 0..3 {
            let candidates: Vec<(usize, bool)> = plan
                .constraints()
                .enumerate()
                .filter(|(_, it)| it.column() == argument + 1)
                .filter(|(_, it)| it.operator() == IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_EQ)
                .map(|(index, it)| (index, it.is_usable()))
                .collect();
            if candidates.is_empty() {
                continue;
            }
            // Otherwise it comes from a table that this plan reads later.
            let Some(&(index, _)) = candidates.iter().find(|(_, is_usable)| *is_usable) else {
                return Ok(false);
            };
            given |= 1 << argument;
            let mut usage = plan.constraint_usage(index);
            usage.set_argv_index(c_int::count_ones(given) as c_int);
            usage.set_omit(true);
        }
        if given & 1 == 0 {
            return Err(Error::ModuleError("generate_series needs its first argument".into()));
        }
        plan.set_idx_num(given);
        plan.set_estimated_cost(1000.0);
        plan.set_estimated_rows(1000);
        Ok(true)
    }

    fn open(&self) -> Result<SeriesCursor> {
        Ok(SeriesCursor::default())
    }
}

#[repr(C)]
#[derive(Default)]
struct SeriesCursor {
    base: ffi::sqlite3_vtab_cursor,
    arguments: [i64; 3],
    /// None past the end of the integers, or if an argument is NULL.
    value: Option<i64>,
}

// SAFETY: the struct is `repr(C)` and begins with SQLite's own.
unsafe impl VTabCursor for SeriesCursor {
    fn filter(&mut self, given: c_int, _: Option<&CStr>, values: &Filters<'_>) -> Result<()> {
        self.arguments = DEFAULT_ARGUMENTS;
        self.value = None;
        let places = (0..3).filter(|place| given & (1 << place) != 0);
        for (place, value) in places.zip(values.iter()) {
            self.arguments[place] = match value {
                ValueRef::Null => return Ok(()),
                ValueRef::Integer(number) => number,
                ValueRef::Real(number) => number as i64,
                ValueRef::Text(text) | ValueRef::Blob(text) => {
                    let number = String::from_utf8_lossy(text).trim().parse();
                    number
                        .map_err(|_| Error::ModuleError("generate_series takes integers".into()))?
                }
            };
        }
        if self.arguments[2] == 0 {
            self.arguments[2] = 1;
        }
        self.value = Some(self.arguments[0]);
        Ok(())
    }

    fn next(&mut self) -> Result<()> {
        self.value = self.value.and_then(|value| value.checked_add(self.arguments[2]));
        Ok(())
    }

    fn eof(&self) -> bool {
        let [_, stop, step] = self.arguments;
        self.value.is_none_or(|value| if step > 0 { value > stop } else { value < stop })
    }

    fn column(&self, result: &mut Context, column: c_int) -> Result<()> {
        match column {
            0 => result.set_result(self.value),
            hidden => result.set_result(self.arguments[hidden as usize - 1]),
        }
    }

    fn rowid(&self) -> Result<i64> {
        Ok(self.value.unwrap_or(0))
    }
}
