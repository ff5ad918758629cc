// Package history records client calls (history.go) and checks them for linearizability. To
// add a kind of call, change model.go.
//
// Porcupine checks each key separately, which linearizability allows (Herlihy and Wing,
// Linearizability, 1990, section 3.1). Calls of all protocols share one history.
package history
