/*
 * One service on two nodes, between the lease and the resource. See README.md.
 *
 * The election is assumed: at most one node has the lease, a node stops before the next one gets
 * it, and a winner has everything that was committed. Everything else fails independently.
 */

/* The design. Each switch replaces one decision by a wrong one. */
#ifndef DONE_AT_START
#define DONE_AT_START 0   /* a new daemon reports "done" until its runner has reported */
#endif
#ifndef STOP_IS_FINAL
#define STOP_IS_FINAL 0   /* neither a corrected stop nor a confirmation reaches a living node */
#endif
#ifndef END_IN_MEMORY
#define END_IN_MEMORY 0   /* a successful stop is only released, and no voter waits for it */
#endif
#ifndef FENCE_ONLY
#define FENCE_ONLY 0      /* without a fence hook, services are not recorded */
#endif
#ifndef PASS_OVER_HOLDER
#define PASS_OVER_HOLDER 0 /* without a fence hook, a winner waits for no holder */
#endif
#ifndef RELEASE_EARLY
#define RELEASE_EARLY 0   /* a master ends its term without waiting for its stop */
#endif

/* The cluster. */
#ifndef HAS_FENCE
#define HAS_FENCE 1
#endif
#ifndef NODES
#define NODES 2           /* 1: an only voter; 2: two candidates and a witness */
#endif

/* The properties. ONLY selects one of them. */
#define NEVER_TWICE 1
#define NEVER_STUCK 2
#define ORDERLY_STOP 3
#ifndef ONLY
#define ONLY 0
#endif
#define CHECK(property, condition) assert(ONLY != 0 && ONLY != property || (condition))

#define NOBODY 2
#define OTHER(n) (1 - (n))

mtype = { Done, Pending, Failed };

/* The machines. */
bool daemon[2], runner[2];
bool resource[2];     /* outlives every process, but not the power */
bool applied[2];      /* the runner's record on disk: a stop is due */
bool running[2];      /* this runner has started the service in the present term */
bool disk_full[2];
bool stop_broken[2];  /* the recorded stop cannot succeed */
bool stop_failed[2];  /* this runner has seen it fail */
mtype report[2];      /* what the daemon tells its peers */
bool witness;

/* The cluster. */
byte lease = NOBODY;
bool acting;          /* the lease holder has passed the fence */
bool stopping;        /* it is ending its term under a lease that it still renews */
bool holder[2];       /* the committed record of holders */
bool confirmed[2];    /* a committed confirmation that the runner has not applied yet */
bool released[2];     /* a peer's daemon remembers a clean release by this node */

/* For the properties only. */
bool is_orderly = true;  /* nothing has crashed or failed so far */
bool lost[2];            /* its last term ended by a fault, or beside a stop that had failed */
bool is_excused;         /* the master began to act when such a node could not be heard */
bool is_calm;            /* faults have ended, and only the operator repairs */

#if NODES == 1
#define MAJORITY daemon[0]
#define MAJORITY_WITHOUT_ONE false
#else
#define MAJORITY (daemon[0] + daemon[1] + witness >= 2)
#define MAJORITY_WITHOUT_ONE (daemon[0] + daemon[1] + witness == 3)
#endif

#define LEADS(n) (lease == (n))
#define MAY_RUN(n) (LEADS(n) && acting && !stopping)
#define IS_RECORDED(n) (holder[n] || FENCE_ONLY && !HAS_FENCE)
#define HAS_CLEANED_UP(n) (daemon[n] && report[n] == Done || released[n])
/* What `quorate status` names: a former holder, or a node that reports a failed stop. */
#define IS_NAMED(n) (holder[n] && !LEADS(n) || daemon[n] && report[n] == Failed)
/* A winner waits for every holder if it can fence, and otherwise for one that it hears (R220). */
#define IS_AWAITED(n) (holder[n] && (HAS_FENCE || daemon[n] && !PASS_OVER_HOLDER))
#define RUNS(n) (running[n] && resource[n] && MAY_RUN(n))
/* A voter may exit unless the master would lose its majority with something to record. */
#define MAY_EXIT (END_IN_MEMORY || lease == NOBODY || MAJORITY_WITHOUT_ONE)

inline end_term() {
	lease = NOBODY; acting = false; stopping = false; is_excused = false;
	running[0] = false; running[1] = false
}

inline lose_term() {
	if
	:: acting -> lost[lease] = true
	:: else
	fi;
	end_term()
}

inline check_majority() {
	if
	:: !MAJORITY -> lose_term()
	:: else
	fi
}

inline end_daemon(n) {
	daemon[n] = false; report[n] = Pending; released[OTHER(n)] = false;
	if
	:: LEADS(n) -> lose_term()
	:: else -> check_majority()
	fi
}

inline end_runner(n) {
	runner[n] = false; running[n] = false; stop_failed[n] = false;
	if
	:: applied[n] -> report[n] = Pending
	:: else
	fi
}

inline power_off(n) {
	end_runner(n); end_daemon(n); resource[n] = false
}

/* The runner tells a running daemon of each change before it goes on. */
inline tell(n) {
	if
	:: daemon[n] && runner[n] ->
		report[n] = (stop_failed[n] -> Failed : (applied[n] -> Pending : Done))
	:: else
	fi
}

inline forget(n) {
	applied[n] = false; stop_failed[n] = false; stop_broken[n] = false; tell(n)
}

/*
 * Every step is atomic, and disabled once it has nothing to change. After `is_calm` there are no
 * more faults, so the system has to come to rest, and `init` checks where.
 */
proctype node(byte n) {
end:	do
	/* The init system, or an operator who switches the machine on. */
	:: d_step { !daemon[n] ->
		daemon[n] = true; report[n] = (DONE_AT_START -> Done : Pending) }
	:: d_step { !runner[n] -> runner[n] = true }
	:: d_step { daemon[n] && runner[n] &&
			report[n] != (stop_failed[n] -> Failed : (applied[n] -> Pending : Done)) ->
		tell(n) }

	/* The election, and the record of holders (R165, R166). */
	:: d_step { lease == NOBODY && daemon[n] && MAJORITY -> lease = n; released[n] = false }
	:: d_step { LEADS(n) && holder[OTHER(n)] && HAS_CLEANED_UP(OTHER(n)) ->
		holder[OTHER(n)] = false }
	:: d_step { LEADS(n) && !acting && !stopping && !IS_AWAITED(OTHER(n)) ->
		acting = true; holder[n] = HAS_FENCE || !FENCE_ONLY;
		lost[n] = applied[n] && lost[n];
		is_excused = !HAS_FENCE && lost[OTHER(n)] && !daemon[OTHER(n)] }
	/* A winner hands over to a holder whose stop has failed (R221). */
	:: d_step { LEADS(n) && !acting && !stopping && report[n] == Done && IS_AWAITED(OTHER(n)) &&
			daemon[OTHER(n)] && report[OTHER(n)] == Failed ->
		holder[n] = false; lease = OTHER(n); released[OTHER(n)] = false }

	/* The fence hook (R95). It may also fail for ever, so nothing relies on it once it is calm. */
	:: d_step { HAS_FENCE && !is_calm && LEADS(n) && !stopping && holder[OTHER(n)] &&
			!HAS_CLEANED_UP(OTHER(n)) && !(is_orderly && daemon[OTHER(n)]) ->
		CHECK(ORDERLY_STOP, !is_orderly);
		power_off(OTHER(n)); holder[OTHER(n)] = false }

	/* The runner records a step, and then starts it. */
	:: d_step { runner[n] && MAY_RUN(n) && IS_RECORDED(n) && !applied[n] && !disk_full[n] &&
			!confirmed[n] ->
		applied[n] = true; running[n] = true; tell(n) }
	/* A master starts a step again that it could not stop (R136), unless its file has changed. */
	:: d_step { !is_calm && runner[n] && MAY_RUN(n) && IS_RECORDED(n) && stop_failed[n] &&
			!confirmed[n] ->
		stop_failed[n] = false; running[n] = true; tell(n) }
	:: d_step { running[n] && MAY_RUN(n) && !resource[n] ->
		resource[n] = true;
		/* In the one exception the record has to name the other node, which raises the alarm. */
		CHECK(NEVER_TWICE, !resource[OTHER(n)] || is_excused && holder[OTHER(n)]);
		CHECK(ORDERLY_STOP, !is_orderly || !holder[OTHER(n)]) }

	/* It stops a step, and then removes it from its record. */
	:: d_step { runner[n] && applied[n] && !(running[n] && MAY_RUN(n)) && !stop_broken[n] &&
			resource[n] ->
		resource[n] = false; running[n] = false }
	:: d_step { runner[n] && applied[n] && !(running[n] && MAY_RUN(n)) && !stop_broken[n] &&
			!resource[n] ->
		running[n] = false; forget(n) }
	:: d_step { runner[n] && applied[n] && !(running[n] && MAY_RUN(n)) && stop_broken[n] &&
			!stop_failed[n] ->
		running[n] = false; stop_failed[n] = true; tell(n) }

	/* It gives up a failing stop after a confirmation (R167). */
	:: d_step { runner[n] && daemon[n] && confirmed[n] ->
		confirmed[n] = false;
		if
		:: stop_failed[n] -> forget(n)
		:: else
		fi }

	/* A planned end: a transfer, a shutdown, or too many voters that exit (R168, R169). */
	:: d_step { !is_calm && LEADS(n) && !stopping -> stopping = true }
	:: d_step { LEADS(n) && stopping && report[n] == Done ->
		if
		:: END_IN_MEMORY -> released[n] = daemon[OTHER(n)]
		:: else -> holder[n] = false
		fi;
		end_term() }
	:: d_step { LEADS(n) && stopping && report[n] == Failed -> lose_term() }
	:: d_step { RELEASE_EARLY && LEADS(n) && stopping -> end_term() }

	/* SIGTERM. A master ends its term first. */
	:: d_step { !is_calm && daemon[n] && !LEADS(n) && MAY_EXIT -> end_daemon(n) }
	:: d_step { !is_calm && runner[n] && !applied[n] -> end_runner(n) }

	/* Faults. */
	:: d_step { !is_calm && daemon[n] -> is_orderly = false; end_daemon(n) }
	:: d_step { !is_calm && runner[n] -> is_orderly = false; end_runner(n) }
	:: d_step { !is_calm -> is_orderly = false; power_off(n) }
	:: d_step { !is_calm && LEADS(n) -> is_orderly = false; lose_term() }
	:: d_step { !is_calm && applied[n] -> is_orderly = false; stop_broken[n] = true }
	:: d_step { !is_calm -> is_orderly = false; disk_full[n] = !disk_full[n] }
	:: d_step { !is_calm && resource[n] -> is_orderly = false; resource[n] = false }
	/* A changed service file restarts the service within the term. */
	:: d_step { !is_calm && running[n] -> running[n] = false }

	/* The operator, by what `quorate status` prints. */
	:: d_step { is_calm && disk_full[n] -> disk_full[n] = false }
	:: d_step { !STOP_IS_FINAL && !is_calm && stop_failed[n] && stop_broken[n] ->
		stop_broken[n] = false /* corrects the stop, which is not always possible */ }
	:: d_step { lease != NOBODY && IS_NAMED(n) && !confirmed[n] && !is_orderly &&
			!(STOP_IS_FINAL && daemon[n] && !(HAS_FENCE && holder[n] && !LEADS(n))) ->
		/* Cleans up by hand, and runs `quorate fence-confirm`. */
		resource[n] = false;
		holder[n] = holder[n] && LEADS(n);
		confirmed[n] = !STOP_IS_FINAL }
	od
}

proctype third_voter() {
end:	do
	:: d_step { !witness -> witness = true }
	:: d_step { !is_calm && witness && MAY_EXIT -> witness = false; check_majority() }
	:: d_step { !is_calm && witness -> is_orderly = false; witness = false; check_majority() }
	od
}

init {
	atomic {
		report[0] = Pending; report[1] = Pending;
		run node(0);
#if NODES == 2
		run node(1); run third_voter()
#endif
	};
	is_calm = true;
	/* `timeout` holds when no other step is possible. Waiting for it for ever is an error too. */
accept:	timeout;
	CHECK(NEVER_STUCK, RUNS(0) || RUNS(1))
}
