package etcdcompare

import (
	"slices"
	"strings"
)

// cases are what the conversations of a test must contain. A step reaches a case if its request has each word before
// the arrow, and etcd's answer has each word after it.
var cases = []string{
	`KV/Range{ Limit: -> More:true Count:`,
	`KV/Range{ !list/ \x00 Revision: (past) -> More:true`,
	`KV/Range{ RangeEnd:"\x00" -> Kvs:`,
	`KV/Range{ (past) -> Kvs:`,
	`KV/Range{ (past) (trimmed) -> Kvs:`,
	`KV/Range{ (floor) (trimmed) -> Kvs:`,
	`KV/Range{ (compacted) -> compacted`,
	`KV/Range{ (future) -> future`,
	`KV/Range{ Revision:- -> Kvs:`,
	`KV/Range{ KeysOnly -> Kvs:`,
	`KV/Range{ CountOnly -> Count:`,
	`KV/Range{ Serializable -> Kvs:`,
	`KV/Range{ ASCEND -> }{`,
	`KV/Range{ DESCEND Limit: -> More:true`,
	`KV/Range{ SortTarget:VERSION -> }{`,
	`KV/Range{ SortTarget:CREATE -> }{`,
	`KV/Range{ SortTarget:MOD -> }{`,
	`KV/Range{ SortTarget:VALUE -> }{`,
	`KV/Range{ MinModRevision -> Kvs:`,
	`KV/Range{ MaxModRevision -> Kvs:`,
	`KV/Range{ MinCreateRevision -> Kvs:`,
	`KV/Range{ MaxCreateRevision -> Kvs:`,
	`KV/Range{ -> InvalidArgument sort`,
	`KV/Range{ -> key not provided`,
	`KV/RangeStream Limit: -> More:true`,
	`KV/RangeStream (past) -> Kvs:`,
	`KV/RangeStream !large/ -> bytes`,
	`KV/RangeStream -> error`,

	`KV/Put PrevKv -> PrevKv: Lease:`,
	`KV/Put IgnoreValue -> Header:`,
	`KV/Put IgnoreLease -> Header:`,
	`KV/Put Ignore -> key not found`,
	`KV/Put -> lease not found`,
	`KV/Put -> value provided`,
	`KV/Put -> lease provided`,
	`KV/Put -> too large`,
	`KV/DeleteRange RangeEnd PrevKv -> PrevKvs: }{`,
	`KV/DeleteRange -> Deleted:1`,

	`KV/Txn Version: -> Succeeded`,
	`KV/Txn Target:CREATE -> Succeeded`,
	`KV/Txn Target:MOD -> Succeeded`,
	`KV/Txn Target:VALUE -> Succeeded`,
	`KV/Txn Target:LEASE -> Succeeded`,
	`KV/Txn GREATER -> Succeeded`,
	`KV/Txn LESS -> Succeeded`,
	`KV/Txn NOT_EQUAL -> Succeeded`,
	`KV/Txn -> ResponseTxn ResponsePut ResponseRange Deleted:`,
	`KV/Txn -> ResponsePut PrevKv: Kvs:`,
	`KV/Txn -> duplicate key`,
	`KV/Txn -> too many operations`,
	`KV/Txn RequestPut -> compacted`,
	`KV/Txn RequestPut -> future`,
	`KV/Txn -> lease not found`,
	`KV/Txn -> key not found`,
	`KV/Compact (past) -> Header:`,
	`KV/Compact -> compacted`,
	`KV/Compact -> future`,

	`LeaseGrant -> TTL:`,
	`LeaseGrant -> already exists`,
	`LeaseGrant -> too large`,
	`LeaseRevoke -> Header:`,
	`LeaseRevoke -> not found`,
	`LeaseTimeToLive -> Keys:`,
	`LeaseTimeToLive -> TTL:-1`,
	`LeaseLeases -> }{`,
	`LeaseKeepAlive -> TTL:`,
	`without an ID -> TTL:`,

	`Watch/Create (past) -> Created`,
	`Watch/Create (floor) (trimmed) -> Created`,
	`Watch/Create (future) -> Created`,
	`Watch/Create (compacted) -> CompactRevision`,
	`Watch/Create StartRevision:- -> Canceled`,
	`Watch/Create NOPUT -> Created`,
	`Watch/Create NODELETE -> Created`,
	`Watch/Create ProgressNotify -> Created`,
	`Watch/Create WatchId: -> WatchId:10`,
	`Watch/Create -> duplicate`,
	`Watch/Create -> range empty`,
	`Watch/Cancel -> Canceled`,
	`Watch/Progress -> DELETE PrevKv: Lease:`,
	`Watch/Progress -> DELETE PrevKv: bytes`,
}

// Reach counts the steps that have reached each case.
type Reach map[string]int

// Add counts the steps of a conversation.
func (r Reach) Add(c *Conversation) {
	for _, name := range cases {
		request, answer, _ := strings.Cut(name, " -> ")
		inRequest, inAnswer := strings.Fields(request), strings.Fields(answer)
		for _, step := range c.steps {
			if containsAll(step.request, inRequest) && containsAll(step.answer, inAnswer) {
				r[name]++
			}
		}
	}
}

// Missed returns the cases that no step has reached.
func (r Reach) Missed() []string {
	return slices.DeleteFunc(slices.Clone(cases), func(name string) bool { return r[name] > 0 })
}

func containsAll(text string, words []string) bool {
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}
