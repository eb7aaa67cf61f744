//! The databases that [`sync`](crate::sync) compares and synchronizes. Start with [`open`](open::open).

/// One side of a comparison or a sync. Only Syncline implements this trait.
pub trait Endpoint: Send + sealed::Sealed {
    /// Its address without secrets, for messages.
    fn address(&self) -> &str;
}

/// Keeps the inner trait, with its many methods, out of the library's interface.
mod sealed {
    pub struct Opened(pub(crate) Box<dyn syncline_sync::endpoint::Endpoint>);

    pub trait Sealed {
        fn opened(&mut self) -> &mut Opened;
    }

    impl Sealed for Opened {
        fn opened(&mut self) -> &mut Opened {
            self
        }
    }

    impl super::Endpoint for Opened {
        fn address(&self) -> &str {
            self.0.address()
        }
    }
}

/// Opening an endpoint by its address.
pub mod open {
    use super::Endpoint;
    use super::sealed::Opened;
    use super::sqlite::Access;
    use crate::error::Result;

    /// Opens `sqlite:PATH`, a bare path, `postgres://…`, `mysql://…` or `http(s)://…`. Blocks.
    pub fn open(address: &str, access: Access) -> Result<Box<dyn Endpoint>> {
        Ok(Box::new(Opened(syncline_sync::endpoint::open::open(address, access)?)))
    }
}

/// Whether an endpoint may be written to. This applies to every kind of database.
pub mod sqlite {
    pub use syncline_sync::endpoint::sqlite::Access;
}

/// How a row differs between two endpoints.
pub mod chunk {
    pub use syncline_sync::endpoint::chunk::Difference;
}
