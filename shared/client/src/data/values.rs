//! Requests to the leader about named values, using domain types.

use bytes::Bytes;
use serde::Serialize;
use vivat_proto::convert::view::owner_from_wire;
use vivat_proto::v1;
use vivat_shared::identity::Name;

use crate::error::ClientError;
use crate::json;
use crate::leader::LeaderClient;
use crate::services::Values;

/// Number of values in one page.
const VALUES_LISTED: u32 = 500;

/// A named value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    /// Its bytes.
    pub bytes: Bytes,
    /// The version of these bytes.
    pub version: u64,
    /// When it was written, in milliseconds since 1970.
    pub written_at_ms: u64,
}

/// A named value without its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ValueView {
    /// Its name.
    pub name: String,
    /// Its version.
    pub version: u64,
    /// Number of its bytes.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    #[serde(rename = "written_at", serialize_with = "json::time")]
    pub written_at_ms: u64,
    /// The client that owns it; `None` if the cluster runs without certificates.
    #[serde(skip)]
    pub owner: Option<Name>,
}

impl LeaderClient {
    /// Writes a value and returns its new version. With `expect_version` it writes only if the
    /// value has that version; 0 means that it must not exist yet. Every try sends the same key, so
    /// a try whose answer was lost doesn't write twice.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `VersionConflict`,
    /// `InvalidSpec` or `Limit`.
    pub async fn put_value(
        &self,
        key: &str,
        name: &str,
        value: Bytes,
        expect_version: Option<u64>,
    ) -> Result<u64, ClientError> {
        let request = v1::PutValueRequest {
            key: key.to_owned(),
            name: name.to_owned(),
            value,
            expect_version,
        };
        let answer = self.ask(Values::put_value, request).await?;
        Ok(answer.version)
    }

    /// Returns a value.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownValue`.
    pub async fn get_value(&self, name: &str) -> Result<Value, ClientError> {
        let request = v1::GetValueRequest {
            name: name.to_owned(),
        };
        let answer = self.ask(Values::get_value, request).await?;
        Ok(Value {
            bytes: answer.value,
            version: answer.version,
            written_at_ms: answer.written_at_ms,
        })
    }

    /// Removes a value. With `expect_version` it removes only that version.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownValue` or
    /// `VersionConflict`.
    pub async fn remove_value(
        &self,
        key: &str,
        name: &str,
        expect_version: Option<u64>,
    ) -> Result<(), ClientError> {
        let request = v1::RemoveValueRequest {
            key: key.to_owned(),
            name: name.to_owned(),
            expect_version,
        };
        self.ask(Values::remove_value, request).await?;
        Ok(())
    }

    /// Returns all values without their bytes, sorted by name.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_values(&self) -> Result<Vec<ValueView>, ClientError> {
        let mut all: Vec<ValueView> = Vec::new();
        loop {
            let request = v1::ListValuesRequest {
                after: all.last().map(|last| last.name.clone()).unwrap_or_default(),
                limit: VALUES_LISTED,
            };
            let answer = self.ask(Values::list_values, request).await?;
            let ends = !answer.more || answer.values.is_empty();
            for value in answer.values {
                all.push(ValueView {
                    owner: owner_from_wire(&value.owner)?,
                    name: value.name,
                    version: value.version,
                    bytes: value.bytes,
                    written_at_ms: value.written_at_ms,
                });
            }
            if ends {
                return Ok(all);
            }
        }
    }
}
