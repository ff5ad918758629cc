package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/cli"
)

func TestCertsFromCreationToRotation(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"issue node kv1", 1, "miructl certs init"},
		{"init --days 0", 2, "give 1 to"},
		{"init", 0, "certs/ca.pem"},
		{"init", 1, "--rotate"},
		{"check", 2, "holds no certificate"},
		{"issue node 10.0.0.1:7400", 2, "without a port"},
		{"issue node 0.0.0.0", 2, "that peers connect to"},
		{"issue node 10.0.0.256", 2, "that peers connect to"},
		{"issue node 10.0.0.1 *.kv.svc", 0, "*.kv.svc localhost 10.0.0.1 127.0.0.1 ::1"},
		{"issue client miruvor-node", 2, "choose another user"},
		{"issue client ca", 1, "--name"},
		{"issue client ../up", 1, "--name"},
		{"issue client node", 1, "certs/node.pem exists"},
		{"issue client alice -o json", 0, `"role": "client"`},
		{"check certs/node.pem --host a.kv.svc", 0, "miruvor-node"},
		{"check certs/node.pem --host 10.0.0.2", 6, "does not have 10.0.0.2"},
		{"check certs/alice.pem --host localhost", 6, "serverAuth"},
		{"check --tls-cert certs/node.pem --tls-key certs/alice.key", 6, "does not match"},
		{"check certs/node.key", 6, "holds no PEM certificate"},
		{"init --rotate", 0, "Added"},
		{"issue node 10.0.0.1", 0, "certs/node.pem"},
		{"check", 0, "alice"},
		{"init --drop-old", 0, "holds only"},
		{"check certs/node.pem", 0, "miruvor-node"},
		{"check", 6, "certs/alice.pem is not trusted"},
	} {
		var out strings.Builder
		code := cli.Run(t.Context(), strings.Fields("certs "+step.line), strings.NewReader(""), &out, &out)
		if code != step.code || !strings.Contains(out.String(), step.want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", step.line, code, step.code, step.want, &out)
		}
	}
	for _, key := range []string{"certs/ca.key", "certs/node.key", "certs/alice.key"} {
		if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is not private: %v, %v", key, info, err)
		}
	}
}
