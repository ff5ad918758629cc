// Package bench compares Miruvor with its peers, on local clusters of three replicas. Systems
// and workloads are in plan.go, performance goals in targets.go.
//
// Each round starts, fills, measures and stops one system at a time, so that they do not
// disturb each other. The order rotates between rounds. Peers use their usual settings and,
// given a choice, the one that favours them.
package bench
