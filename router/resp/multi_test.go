package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
)

const unsupported = "-EXECABORT Transaction discarded because of: Miruvor does not support transactions. " +
	"Nothing was executed: send the commands without MULTI\r\n"

func TestATransactionIsRefusedAsAWhole(t *testing.T) {
	const commands = "set a 1; MULTI; incr a; set b 2; Exec; incr a; get b"
	const want = "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n" + unsupported + ":2\r\n$-1\r\n"
	for _, input := range []string{script(commands), strings.ReplaceAll(commands, "; ", "\r\n") + "\r\n"} {
		if got := replies(t, input); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestNoCommandRunsInATransaction(t *testing.T) {
	for _, c := range allCommands(t) {
		switch c.args[0] {
		case "multi", "exec", "discard", "reset", "quit":
			continue
		}
		m := newModel()
		got := converse(t, m, byteByByte(script("multi")+redistest.Encode(c.args...)+script("exec; ping")))
		if got != "+OK\r\n+QUEUED\r\n"+unsupported+"+PONG\r\n" || len(m.started) > 0 {
			t.Errorf("%q: %q, and %d requests", c.args, got, len(m.started))
		}
	}
}

func TestLargeCommandsInATransactionHoldNoMemory(t *testing.T) {
	s, addr := serve(t, newModel(), nil)
	c := redistest.Dial(t, addr)
	value := strings.Repeat("v", 17<<20)
	got := c.Do("multi") + c.Do("set", "a", value[:1<<20]) + c.Do("set", "a", value)[:4] + c.Do("set", "a", "1")
	if got != "+OK\r\n+QUEUED\r\n-ERR+QUEUED\r\n" || s.Held() != 0 {
		t.Errorf("%q, and %d bytes are held", got, s.Held())
	}
	if got := c.Do("exec") + c.Do("get", "a"); got != "-EXECABORT Transaction discarded because of previous errors.\r\n$-1\r\n" {
		t.Error(got)
	}
}
