package router_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestHTTPReadsCollections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		c := h.Client(t, client.Options{})
		for _, one := range []struct {
			kind           client.Type
			elements, want string
		}{
			{client.TypeHash, "f \xff 4102444800000", `{"field":"f","value_base64":"/w==","expires":"2100-01-01T00:00:00Z"}`},
			{client.TypeSet, "m", `{"member":"m"}`},
			{client.TypeSortedSet, "m -inf", `{"member":"m","score":"-inf"}`},
			{client.TypeList, "b,", `{"value":"b"},{"value":""}`},
			{client.TypeStream, "stream 1-0 1 0-0,entry 1-0 f v,group g 0-0 0", `{"id":"1-0","fields":[{"field":"f","value":"v"}]}`},
		} {
			piece := client.Piece{Type: one.kind, Last: true}
			for words := range strings.SplitSeq(one.elements, ",") {
				piece.Elements = append(piece.Elements, bytes.Split([]byte(words), []byte(" ")))
			}
			livetest.MustLoad(t, c, "k", piece)
			if status, body := h.HTTP(t, "GET", "/v1/collection/k", ""); status != http.StatusOK || !strings.Contains(body, `"elements":[`+one.want+`]}`) {
				t.Errorf("%v: %d %s", one.kind, status, body)
			}
		}
		livetest.MustLoad(t, c, "k", livetest.HashPiece(0, 2000, false))
		livetest.MustLoad(t, c, "k", livetest.HashPiece(2000, 3000, true))
		first := getPage(t, h, "/v1/collection/k")
		second := getPage(t, h, "/v1/collection/k?page_token="+first.Token)
		if len(first.Elements)+len(second.Elements) != 3000 || second.Token != "" {
			t.Errorf("the pieces have %d and %d elements", len(first.Elements), len(second.Elements))
		}
		livetest.MustLoad(t, c, "k", livetest.HashPiece(0, 1, true))
		h.Put(t, "s", "v")
		for path, want := range map[string]int{"k?page_token=" + first.Token: 412, "k?page_token=AA": 400, "s": 400, "none": 404} {
			if status, body := h.HTTP(t, "GET", "/v1/collection/"+path, ""); status != want {
				t.Errorf("%s: %d %s", path, status, body)
			}
		}
	})
}
