/* rule(name) holds unless the model is built with -DWITHOUT=name, which must yield a counterexample. */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define rule(name) (WITHOUT != name)

/*
 * Faults and optional events have budgets. With -DPROGRESS they may also stop for good, and each
 * model must then settle in a good state.
 */
bool calm;

#ifdef PROGRESS
/* It idles afterwards, because under fairness Spin overlooks runs in which all processes are blocked. */
active proctype EndOfFaults() {
	calm = true;
	do
	:: calm
	od
}
#endif
