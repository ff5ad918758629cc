package commands_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/command"
)

// go-redis writes a float without an exponent, which can take over 300 digits.
func TestFloatIncrementsMayHaveManyDigits(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "set s -1e308; hset h f -1e308", "+OK :1")
	large := "1" + strings.Repeat("0", 308)
	longest := "1." + strings.Repeat("0", command.MaxNumber-2)
	for _, increment := range []string{"incrbyfloat s ", "hincrbyfloat h f "} {
		resptest.Exchange(t, c, increment+large, "0")
		resptest.Exchange(t, c, increment+longest, "1")
		resptest.Exchange(t, c, increment+longest+"0", "-ERR")
	}
}
