"""Runs another monitor beside quorate with the imported file, and compares verdicts and alerts."""
