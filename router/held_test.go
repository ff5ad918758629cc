package router

import (
	"sync"
	"testing"
)

// A refused answer must not count even for a moment: the metric would exceed its
// bound, and an answer that fits would be refused.
func TestARefusedAnswerIsNeverCounted(t *testing.T) {
	h := &held{max: 10}
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for range 200_000 {
				if h.grow(11) || !h.grow(1) || h.bytes.Load() > h.max {
					t.Error("an answer above the bound was counted")
					return
				}
				h.shrink(1)
			}
		})
	}
	callers.Wait()
}
