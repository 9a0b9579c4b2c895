//! Serializes and deserializes a `Tree` as an ordinary serde map. The type of its guide (the search aid in each node)
//! does not affect the encoding.

use crate::encoding::trial;
use crate::shared::guide::MutableGuide;
use crate::shared::tree::Tree;
use core::fmt;
use serde::de::{MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Tree<K, V, G> {
    pub(super) fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>
    where
        K: Serialize,
        V: Serialize,
    {
        let mut pairs = serializer.serialize_map(Some(self.len()))?;
        for (key, value) in self.iter() {
            pairs.serialize_entry(key, value)?;
        }
        pairs.end()
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>
    where
        K: Deserialize<'de>,
        V: Deserialize<'de>,
    {
        deserializer.deserialize_map(Self::new())
    }
}

impl<'de, K, V, G> Visitor<'de> for Tree<K, V, G>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Clone + Deserialize<'de>,
    G: MutableGuide<K>,
{
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    /// Inserts the entries one by one, without trusting the length that the input announces. If `trial::is_active`, the
    /// caller only checks that a checkpoint decodes, so the entries are discarded.
    fn visit_map<A: MapAccess<'de>>(mut self, mut pairs: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = pairs.next_entry()? {
            if !trial::is_active() {
                self.insert(key, value);
            }
        }
        Ok(self)
    }
}
