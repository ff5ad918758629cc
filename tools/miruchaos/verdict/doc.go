// Package verdict holds the checkers of miruchaos. They judge what clients have seen, and never talk to a
// cluster themselves: package protocols makes the calls, and package chaos injects the faults. The check of
// linearizability is in tools/internal/history.
//
// A [Mirror] checks one watch, and a [Lock] the grants of one mutex. [CheckSum] and [Ledger] check the bank's
// transfers, [Queue] and [Hash] the collections, and [Pipeline] the order of commands.
package verdict
