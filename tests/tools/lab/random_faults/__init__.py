"""Seeded sequences of overlapping faults against a recipe, with its page as the oracle."""
