//! Presents a source of rows as an endpoint, so that the code for comparing and writing can use it as A.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::chunk::Chunker;
use crate::endpoint::{
    Applied, Batch, Chunk, Column, Endpoint, Engine, Horizon, Key, Plan, Range, Sink, Table,
};

/// The rows of one snapshot. The methods are those of [`Endpoint`].
pub(crate) trait RowSource: Send {
    fn engine(&self) -> Engine;
    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()>;
    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()>;

    fn since(&mut self, _: &Plan, _: Option<&[u8]>, _: bool, _: &mut Sink<'_>) -> Result<()> {
        unsupported()
    }

    fn newest(&mut self, _: &Plan) -> Result<Option<Key>> {
        unsupported()
    }

    fn count(&mut self, _: &Plan) -> Result<Option<u64>> {
        Ok(None)
    }
}

pub(crate) struct ReadOnly<'s>(pub &'s mut dyn RowSource);

fn unsupported<T>() -> Result<T> {
    Err(Error::invalid(codes::NOT_HERE, "a round's snapshot is read only by keys and ranges"))
}

impl Endpoint for ReadOnly<'_> {
    fn address(&self) -> &str {
        "A"
    }

    fn engine(&self) -> Engine {
        self.0.engine()
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        self.0.read(plan, ranges, sink)
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        self.0.rows(plan, keys, sink)
    }

    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>> {
        let mut chunker = Chunker::new(ranges, bits);
        self.read(plan, ranges, &mut |key, row| {
            chunker.push(key, 1, plan.hash(row));
            Ok(())
        })?;
        Ok(chunker.finish())
    }

    fn tables(&mut self) -> Result<Vec<Table>> {
        unsupported()
    }

    /// The snapshot stays the same.
    fn begin(&mut self) -> Result<Horizon> {
        Ok(if self.engine() == Engine::Sqlite { Horizon::Serial } else { Horizon::Untold })
    }

    fn end(&mut self) -> Result<()> {
        Ok(())
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        self.0.since(plan, version, strict, sink)
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        self.0.newest(plan)
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        self.0.count(plan)
    }

    fn apply(&mut self, _: &Batch<'_>) -> Result<Applied> {
        unsupported()
    }

    fn state(&mut self, _: &str) -> Result<Vec<(String, String)>> {
        unsupported()
    }

    fn create_statements(&self, _: &[Table]) -> Result<Vec<String>> {
        unsupported()
    }

    fn add_column_statement(&self, _: &str, _: &Column) -> Result<String> {
        unsupported()
    }

    fn create(&mut self, _: &[String]) -> Result<()> {
        unsupported()
    }
}
