package transport

import (
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestOnlyAnIdleSenderWithMessagesIsAwaited(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		q := newQueue(8, MaxFrameBytes, newMeter(nil))
		q.setIdle(true)
		q.awaitSender() // nothing is queued
		q.setIdle(false)
		q.push([]Envelope{{Nonce: 1}})
		q.awaitSender() // the sender is connecting or writing

		q.setIdle(true)
		returned := make(chan struct{}, 1)
		go func() {
			q.awaitSender()
			returned <- struct{}{}
		}()
		synctest.Wait()
		if len(returned) > 0 {
			t.Fatal("the wait ended before the sender had run")
		}
		q.setIdle(false)
		q.setIdle(true) // later messages must not prolong the wait
		<-returned
	})
}
