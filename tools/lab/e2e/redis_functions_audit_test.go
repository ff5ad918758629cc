package e2e

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// The cluster has TLS and users.
func TestEndToEndOnlyFunctionAndRestoresChangeLibrariesAndAreAudited(t *testing.T) {
	authority := tlstest.NewAuthority(t)
	c, _ := planProtected(t, authority)
	c.router.spec.Args = append(c.router.spec.Args, c.words("--audit-log=@audit")...)
	c.begin()
	encryption, err := tlsconfig.Files{CA: authority.CA()}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	token := c.save("shop", "namespace create shop --with-user")
	c.run("user add databases --no-password", "role add databases", "role grant databases write __db:", "user grant databases databases")
	c.save("databases", "token create databases app")
	s := libraryScene{console: c, name: "shop", app: redis.NewClient(&redis.Options{Addr: c.router.redis, TLSConfig: encryption, Password: token})}
	defer s.app.Close()
	expectRedis(t, *s.app.Options(), "mset admin root __db:x redis", "OK")
	s.load(s.app, "lib", "first")

	s.gives("kv get __db:x --token-file @shop", 0, "redis")
	s.gives("kv put {__ns:shop__}0:admin mallory --token-file @shop --namespace shop", 0)
	s.gives("kv put {__ns:shop__}__functions__ x --token-file @shop --namespace shop", 0)
	s.gives("kv get {__ns:shop__}0:admin --token-file @shop", 0, "mallory")
	s.gives("kv get {__ns:shop__}0:admin --token-file @shop --full-keys", 0, "root")
	s.gives("kv put {__ns:shop__}__functions__ x --token-file @shop --full-keys", 3, "change them with FUNCTION")
	s.gives("kv put __db:__functions__ x --token-file @databases", 3, "change them with FUNCTION")
	s.do("backup create @backup", "kv del-range --all --yes")
	expectRedis(t, *s.app.Options(), "fcall lib 0", "version-first")

	for _, flags := range []string{"--merge --existing overwrite", "--replace"} {
		s.load(s.app, "lib", "second")
		s.do("backup restore @backup --namespace shop --yes " + flags)
		expectRedis(t, *s.app.Options(), "fcall lib 0", "version-first")
	}
	want := []string{"shop function|load", "shop function|load", "admin restore_libraries", "shop function|load", "admin restore_libraries"}
	if got := changesOfLibraries(t, c.dir+"/audit"); !slices.Equal(got, want) {
		t.Errorf("the audit log has %q, want %q", got, want)
	}
}

// changesOfLibraries returns the user and the action of each change in an audit log.
func changesOfLibraries(t *testing.T, file string) (changes []string) {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		var e access.Event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		if e.Outcome == access.Done && strings.HasPrefix(e.Target, "the libraries of") {
			changes = append(changes, e.User+" "+e.Action)
		}
	}
	return changes
}
