package playground_test

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndToEndTheEtcdServesAtOnceAndOutlivesThePlayground(t *testing.T) {
	dir := t.TempDir()
	t.Cleanup(func() { removeRaftLogs(dir) })
	flags := []string{"--data-dir", dir, "--port-base", freeBase(t), "--stores=1", "--shards=2"}
	for _, want := range []string{`"revision":"2"`, `"mod_revision":"2"`} {
		p := startPlayground(t, flags...)
		addr := p.ready.Routers[0].Etcd
		p.waitSays(t, "etcdctl --endpoints "+addr+" put")
		expectText(t, postToEtcd(t, addr, "kv/put", `{"key":"aw==","prev_kv":true}`, ""), want)
		p.interrupt(t)
	}
}

func TestEndToEndTheEtcdOfAProtectedPlaygroundServesTheAdministrator(t *testing.T) {
	password := filepath.Join(t.TempDir(), "password")
	os.WriteFile(password, []byte("secret"), 0o600)
	p := startPlayground(t, "--ephemeral", "--stores=1", "--shards=2", "--admin-password-file", password)
	addr := p.ready.Routers[0].Etcd
	p.waitSays(t, "etcdctl --endpoints "+addr+" --user admin put")
	expectText(t, postToEtcd(t, addr, "kv/put", `{"key":"aw=="}`, ""), "user name is empty")
	var login struct{ Token string }
	json.Unmarshal([]byte(postToEtcd(t, addr, "auth/authenticate", `{"name":"admin","password":"secret"}`, "")), &login)
	expectText(t, postToEtcd(t, addr, "kv/put", `{"key":"aw=="}`, login.Token), `"revision":"2"`)
}

func postToEtcd(t *testing.T, addr, path, body, token string) string {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+"/v3/"+path, strings.NewReader(body))
	request.Header.Set("Authorization", token)
	response, err := new(http.Client).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	page, _ := io.ReadAll(response.Body)
	return string(page)
}
