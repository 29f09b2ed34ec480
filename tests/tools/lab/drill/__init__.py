"""The drill: faults on real daemons, judged only by what a user can see.

| file | job |
|---|---|
| `run` | the command line |
| `batch.py` | runs cases side by side, each in a process of its own |
| `cases.py` | combines faults, roles and set-ups, and plays one case |
| `faults.py` | what can break, and the repair that undoes it |
| `setups.py` | the ways to run one service |
| `rules.py` | the three rules |
| `remedies.py` | what an operator does about a finding |
| `cluster.py` | three machines, their clients and their contact |
| `server.py` | one machine |
| `deploys/` | cases of another kind: random deploys, with rules of their own |

Only `faults.py` knows what is broken, and it knows no finding.
"""
