// Package budget limits the memory and other resources that requests may use. All processes use these mechanisms:
//
//	Budget            counts bytes or requests, and refuses the excess at once
//	Budget.AwaitRoom  delays work that would be refused, and ignores stalled clients
//	Shared            is a Budget in which each user has a share
//	Share             is one tenant's part of a Budget that has other users too
//	Window            queues large transfers, and stops counting those that get no answer
//	Ceiling           bounds the sum of budgets, and keeps a minimum for each
//
// Each listener has its own budgets, so that slow clients of one protocol cannot starve another. A request acquires
// the memory that handling it takes, which can be far more than its bytes on the wire.
//
//	listener  acquires when              releases when
//	gRPC      a call or message arrives  it ends, or is decoded (untrusted.Gate)
//	gRPC      a response is ready        gRPC frees its buffer (vtcodec.Charged)
//	store     a reply is to be built     the send returns (kvnode/store/replies.go)
//	Redis     a command or value arrives its batch of replies is written
//	Redis     it reads ahead             the parser has consumed the bytes
//	HTTP      a body or value arrives    the handler returns
//
// A stream that ends also releases the responses in its queue (callstream).
package budget

import "sync/atomic"

// Cost returns how many bytes to acquire from a memory budget for a message of the given size. The first 32 KiB
// (FreeBytes) cost nothing, so even a full budget accepts small messages.
func Cost(size int) int { return max(0, size-FreeBytes) }

// Budget counts bytes, or other units, against a limit. It is safe for concurrent use. No method blocks, except
// AwaitRoom.
type Budget struct {
	Max  int64 // the limit, which must not change once the budget is in use
	used atomic.Int64

	// account is this budget's part of a memory limit that several budgets share. It is nil if no such limit applies.
	account *Account
	queue   queue
}

// Join makes the budget also count against a Ceiling. Call Join after setting Max and before using the budget. A nil
// account means that there is no shared limit.
func (b *Budget) Join(a *Account) *Budget {
	a.Track(&b.used, b.Max)
	b.account = a
	return b
}

// TryAcquire acquires n bytes if they fit in the budget. Zero bytes always fit. Bytes that do not fit are never
// counted as used, even briefly. Otherwise concurrent callers and the metrics would see too high a count.
func (b *Budget) TryAcquire(n int) bool { return b.tryAcquire(n, false) }

// TryAcquireSparing is like TryAcquire, but keeps an eighth of the budget free for other callers. Use it to acquire
// many bytes, or bytes that will be held for a long time.
func (b *Budget) TryAcquireSparing(n int) bool { return b.tryAcquire(n, true) }

// TryAcquireAlone acquires n bytes only if the budget is entirely unused. n may exceed the limit.
func (b *Budget) TryAcquireAlone(n int) bool { return b.used.CompareAndSwap(0, int64(n)) }

func (b *Budget) tryAcquire(n int, sparing bool) bool {
	if n == 0 {
		return true
	}
	limit := b.Max
	if sparing {
		limit -= b.Max / sparedPart
	}
	for used := b.Used(); int64(n) <= limit-used; used = b.Used() {
		room := used + int64(n)
		if sparing {
			room += Spare(room)
		}
		if !b.account.Allows(room) {
			return false
		}
		if b.used.CompareAndSwap(used, used+int64(n)) {
			return true
		}
	}
	return false
}

// TryGrow tries to acquire the additional bytes that a message needs when it grows from the first size to the second.
func (b *Budget) TryGrow(from, to int) bool { return b.TryAcquire(Cost(to) - Cost(from)) }

// ForceAcquire acquires n bytes even if that exceeds the budget's limit. Use it for work that cannot be refused.
func (b *Budget) ForceAcquire(n int) { b.used.Add(int64(n)) }

// Release gives n bytes back to the budget. If n is zero, b may be nil.
func (b *Budget) Release(n int) {
	if n != 0 {
		b.used.Add(int64(-n))
	}
}

// Used returns the bytes that are acquired and not yet released.
func (b *Budget) Used() int64 { return b.used.Load() }

// Limit returns how much the budget could hold now. That is Max, or less if the memory that it shares with other
// budgets is running out.
func (b *Budget) Limit() int64 { return b.account.Limit(b.Max) }

// Explain returns a note to append to an error message. The note says that a memory shortage has lowered the budget's
// limit. If the limit is not lowered, the note is empty.
func (b *Budget) Explain() string { return b.account.Explain() }

// Overdrawn reports whether the budget holds more than it may, which can happen after ForceAcquire. It checks both
// Max and the memory limit that is shared with other budgets.
func (b *Budget) Overdrawn() bool {
	used := b.Used()
	return used > b.Max || !b.account.Allows(used)
}

// Scarce reports whether more than half of the budget is used. In that state, a call of AwaitRoom may block.
func (b *Budget) Scarce() bool { return b.Used() > b.Limit()/2 }
