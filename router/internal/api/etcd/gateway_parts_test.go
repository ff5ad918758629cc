package etcd_test

import (
	"net/http"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/router"
)

// The text is cut off, so the decoder would give another error.
func TestJSONWithTooManyPartsIsRefusedBeforeItIsDecoded(t *testing.T) {
	p := openPort(t, router.Config{})
	status, page := p.http(http.MethodPost, "/v3/kv/txn", `{"compare":[`+strings.Repeat("{},", 100_000))
	if status != http.StatusBadRequest || !strings.Contains(page, rpctypes.ErrTooManyOps.Error()) {
		t.Errorf("%d %.200s", status, page)
	}
}
