"""Seeded random deploys of `quorate serve -- CMD`, which the drill plays as its cases.

| file | job |
|---|---|
| `plans.py` | the kinds of deploy, and what a seed draws |
| `deployer.py` | the operator, who deploys, waits and repairs |
| `site.py` | three machines and their contact, whose history is recorded and judged |
| `member.py` | one machine with its releases and its daemon |
| `app.py` | the program that is deployed |
| `history.py` | all that the oracle knows |
| `oracle.py` | the five rules |
| `examples.py` | made-up histories, which the oracle must accept or reject |
"""
