/*
 * Takes the steps of recovery_steps.pml in the order of a simulator run, and fails at one that the
 * model forbids. Votes and committed entries come from the run unchecked, because Raft is given.
 *
 * trace.pml defines STORES, ENTRIES, TERMS, GENERATIONS, ALWAYS, STEPS and the array steps, which has a step
 * and four arguments in each row (tools/lab/simulator/sim/model_trace_test.go).
 */

#include "trace.pml"

#define SETTLING 1
#define Index short
#define source b
short a, b, c, d;
#include "recovery_steps.pml"

Plan plan;
byte q;

/* Some of the sealed stores must justify the formation, and a loss that they show must be reported. */
inline replayFormation() {
	q = ALL;
	do
	:: q == 0 -> assert(false)
	:: q != 0 ->
		if
		:: subset(q, sealedStores) && mayRecover(q) ->
			decide(plan, q);
			if
			:: plan.members == a && plan.base == c && (d || !plan.loss) -> break
			:: else
			fi
		:: else
		fi;
		q--
	od;
	plan.loss = d;
	form(plan)
}

/* Store a reaches index c of generation b, on the way to the newest base that includes this entry. */
inline replayFetch() {
	q = gen;
	do
	:: c > generation[q].base || generation[q].log[c].origin != b -> assert(q > 1); q--
	:: else -> break
	od;
	do
	:: store[a].applied < c -> assert(mayFetch(a, q)); fetch(a, q)
	:: else -> break
	od
}

init {
	int row;
	countSizes();
	leaderOf[0] = NONE;
	for (row : 0 .. STEPS - 1) {
		a = steps[5 * row + 1]; b = steps[5 * row + 2]; c = steps[5 * row + 3]; d = steps[5 * row + 4];
		printf("row %d\n", row);
		if
		:: steps[5 * row] == FOUND ->
			gen = 1; S = a;
			generation[1].base = b; generation[1].end = b; generation[1].changed = b;
			last(1).voters = a
		:: steps[5 * row] == VOTE   -> store[a].voted = max(store[a].voted, b)
		:: steps[5 * row] == LEAD   -> leaderOf[b] = a
		:: steps[5 * row] == COMMIT ->
			generation[a].changed = (last(a).voters != c || last(a).outgoing != d -> generation[a].end + 1 : generation[a].changed);
			append(a, b, c, d)
		:: steps[5 * row] == STAGE  -> last(a).stage = b
		:: steps[5 * row] == APPLY  -> assert(mayApply(a) && b > store[a].applied && b <= group(a).end); apply(a, b)
		:: steps[5 * row] == SYNC   -> assert(b <= store[a].applied); sync(a, b)
		:: steps[5 * row] == JOINED -> store[a].joinAt = store[a].applied; apply(a, store[a].applied)
		:: steps[5 * row] == POWER  -> assert(b >= store[a].synced && b <= store[a].applied); losePower(a, b)
		:: steps[5 * row] == SEAL   -> assert(c <= attempt && c > store[a].attempt); seal(a, b, c)
		:: steps[5 * row] == UNSEAL -> assert(mayUnseal(a)); unseal(a)
		:: steps[5 * row] == FETCH  -> replayFetch()
		:: steps[5 * row] == BEGIN  -> assert(b == gen && (gen == 1 || mayBegin(a))); begin(a)
		:: steps[5 * row] == DISCARD -> assert(mayDiscard(a)); discard(a)
		:: steps[5 * row] == ATTEMPT -> assert(!sealing); beginAttempt(); assert(attempt == a)
		:: steps[5 * row] == CANCEL -> assert(sealing); cancelAttempt()
		:: steps[5 * row] == FORM   -> replayFormation()
		:: steps[5 * row] == ENTER  -> S = S | only(a)
		:: steps[5 * row] == LEAVE  -> assert(mayLeave(a)); leave(a)
		:: steps[5 * row] == STORESET -> assert(S == a)
		fi
	}
	printf("replayed\n")
}
