// Package verdict checks what watchers and the holders of a mutex see: a [Mirror] follows one
// watch, and a [Lock] the grants of one mutex. They make no calls, and keep the first violation.
// [CheckSum] and [Ledger] check the bank, [Queue] and [Hash] the collections, and
// [Pipeline] the order of commands.
package verdict
