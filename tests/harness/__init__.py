"""What the scripts of `tests` and `tuning` share to run real clusters. They find it with `tests` on `sys.path`."""

from .children import Children, tied
from .network import BROKEN, HOST, claim_port, delayed, exchange, isolate, new_address
from .nodes import bootstrap, format_node, founding_settings, node_words, verbs_of
from .process import Answer, Process, Words, memory_mib, output
from .verdict import PATIENCE, Wrong, attempts, demand, eventually, within

__all__ = [
    "BROKEN", "HOST", "PATIENCE", "Answer", "Children", "Process", "Words", "Wrong", "attempts", "bootstrap",
    "claim_port", "delayed", "demand", "eventually", "exchange", "format_node", "founding_settings", "isolate",
    "memory_mib", "new_address", "node_words", "output", "tied", "verbs_of", "within",
]
