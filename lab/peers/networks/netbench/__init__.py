"""The parts of compare.py. README.md describes each module."""
