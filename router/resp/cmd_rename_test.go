package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/router/resp"
)

func TestRenameAndCopyWorkOverAnyKeys(t *testing.T) {
	c := dialNew(t, newFakeStore(), func(*resp.Config) {})
	exchange(t, c, "set {t}a 1 exat 4102444800; rename {t}a {t}b; mget {t}a {t}b; expiretime {t}b", "+OK +OK *2 $-1 1 :4102444800")
	exchange(t, c, "set {t}a 2; renamenx {t}a {t}b; copy {t}a {t}b; copy {t}a {t}b replace; ttl {t}b", "+OK :0 :0 :1 :-1")
	exchange(t, c, "rename {t}a other; copy none other; rename {t}a {t}a; mget {t}a other", "+OK :0 -ERR *2 $-1 2")
	exchange(t, c, "expireat other 4102444800; copy other a; expiretime a; rename a a", ":1 :1 :4102444800 +OK")
}
