package commands_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestAWriteThatReturnsElementsNeedsBothRights(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = resptest.GuardWith(&pdpb.Grant{Prefix: []byte("in"), Write: true}) })
	resptest.Exchange(t, c, "rpush in a; lpop in; llen in; "+resptest.CallArgs+"lpop in; rpoplpush in in2; del in", ":1 -NOPERM -NOPERM -NOPERM -NOPERM :1")
}

func TestCommandsOnAnyKeyKnowTheTypes(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "hset h f 1; rpush l a; set s 1; type h; type l; exists h l; mget h s", ":1 :1 +OK +hash +list :2 *2 $-1 1")
	resptest.Exchange(t, c, "scan 0 type list; scan 0 type STRING; scan 0 type nosuch", "*2 0 *1 l *2 0 *1 s *2 0 *0")
	resptest.Exchange(t, c, "mget h "+resptest.Numbered("k", 17_000), "*17001"+strings.Repeat(" $-1", 17_001))
	for _, command := range []string{
		"get h", "strlen h", "getrange h 0 1", "incr h", "append h x", "getdel h", "getex h ex 0", "set h 1 get", "setrange h 0 x", "getbit h 0", "hget s f",
	} {
		resptest.Exchange(t, c, command+"; "+resptest.CallArgs+command+"; multi; "+command+"; exec", "-WRONGTYPE -WRONGTYPE +OK +QUEUED *1 -WRONGTYPE")
	}
	resptest.Exchange(t, c, "expireat h 9999999999; hset h g 2; expiretime h; set h 1; type h; del l; llen l", ":1 :1 :9999999999 +OK +string :1 :0")
}

func TestAnInvalidKeyIsAnEmptyCollection(t *testing.T) {
	long := strings.Repeat("k", 5000)
	resptest.Exchange(t, resptest.Dial(t, resptest.NewStore(), nil),
		"llen "+long+"; lpop "+long+"; rpush "+long+" a; rpush l a; rpoplpush l "+long+"; llen l", ":0 $-1 -ERR :1 -ERR :1")
}

func TestAComposedCommandThatFailsChangesNothing(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "rpush l "+resptest.Numbered("element", 2000)+"; set s 1", ":2000 +OK")
	resptest.Exchange(t, c, "multi; rpop l; rpoplpush l s; rpop l; exec; llen l", "+OK +QUEUED +QUEUED +QUEUED *3 element1999 -WRONGTYPE element1998 :1998")
}
