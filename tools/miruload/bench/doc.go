// Package bench compares Miruvor with other systems, on local clusters of three replicas. Systems and workloads are
// in plan.go, and performance goals in targets.go. The other systems run in a common setup. If several setups are
// common, each system gets the one that favours it.
//
// All measurements are repeated several times, and the code calls each repetition a round. Only one system runs at a
// time, so that the systems do not disturb each other. Their order rotates between rounds.
package bench
