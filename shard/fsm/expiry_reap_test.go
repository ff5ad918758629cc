package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/shard/command"
)

func reapOf(key string, version uint64) command.Command {
	return command.Command{Kind: command.Reap, Key: []byte(key), Condition: command.Condition{Guard: command.IfVersion, Version: version}}
}

func TestAReapSparesAllButTheExpiredVersionOfItsKey(t *testing.T) {
	h := stepHarness(t)
	overwritten := h.applyAlone(expiringPut("overwritten", 10)).Version
	h.applyAlone(expiringPut("overwritten", 1000))
	live := h.applyAlone(expiringPut("live", 1000)).Version
	expired := h.applyAlone(expiringPut("expired", 10)).Version

	failing := command.Command{Kind: command.Put, Key: []byte("absent"), Condition: command.Condition{Guard: command.IfPresent}}
	h.applyAlone(command.Command{Kind: command.Batch, Atomic: true, Writes: []command.Command{expiringPut("rolled back", 10), failing}})
	reused := h.applyAlone(command.Command{Kind: command.Put, Key: []byte("rolled back")}).Version

	h.now += 10
	for _, c := range []command.Command{
		reapOf("overwritten", overwritten), reapOf("live", live), reapOf("live", expired), reapOf("rolled back", reused),
	} {
		if h.applyAlone(c).Applied {
			t.Errorf("safety violation: the key %q is removed", c.Key)
		}
	}
}
