"""The sections of docs/benchmarks.md, and the code that measures them and writes their tables."""
