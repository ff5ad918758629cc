// Package bench compares Miruvor with other systems, on local clusters of three replicas. Systems and workloads are
// in plan.go, performance goals in targets.go.
//
// A round is one repetition of all measurements. Each round starts, fills, measures and stops one system at a time,
// so that the systems do not disturb each other. The order rotates between rounds. The other systems use their usual
// settings. Where there is a choice, they get the setting that favours them.
package bench
