"""Tests that `shares.py` names the functions of a profile.

    python3 tuning/test_shares.py
"""

import sys
import unittest

sys.dont_write_bytecode = True
from shares import shares_of  # noqa: E402


class FunctionNames(unittest.TestCase):
    def test_a_sample_is_named_by_its_function_and_not_by_a_type_argument(self):
        for symbol, name in {
            "_raw_spin_unlock_irqrestore": "raw_spin_unlock_irqrestore",
            "margay_engine::shard::apply_entry": "apply_entry",
            "<engine::Shard<node::RingEnvironment>>::turn": "turn",
            "engine::apply_groups::<node::RingEnvironment>": "apply_groups",
            "<raft::Replica as core::fmt::Debug>::fmt": "fmt",
            "engine::begin_read::<node::RingEnvironment>::{closure#0}::{closure#1}::<i16>": "begin_read",
            "engine::call::<fn(alloc::Vec<u8>) -> wire::Frame>": "call",
        }.items():
            with self.subTest(symbol):
                self.assertEqual(shares_of(f"7 55d0 {symbol}", {7: "servers"})["functions"], {name: 1})


if __name__ == "__main__":
    unittest.main()
