"""The parts of results.py: `sections` measures, `tables` arranges what it found, and `chart` draws that."""
