package playground_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestEndToEndTheEtcdServesAtOnceAndOutlivesThePlayground(t *testing.T) {
	dir := t.TempDir()
	t.Cleanup(func() { removeRaftLogs(dir) })
	flags := []string{"--data-dir", dir, "--port-base", freeBase(t), "--stores=1", "--shards=2"}
	for _, want := range []string{`"revision":"2"`, `"revision":"3"`} {
		p := startPlayground(t, flags...)
		addr := p.ready.Routers[0].Etcd
		p.waitSays(t, "etcdctl --endpoints "+addr+" put")
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+"/v3/kv/put", strings.NewReader(`{"key":"aw=="}`))
		response, err := new(http.Client).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		page, _ := io.ReadAll(response.Body)
		response.Body.Close()
		expectText(t, string(page), want)
		p.interrupt(t)
	}
}
