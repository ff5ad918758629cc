package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/process/memory"
)

// runCombined runs a fake store with a fake router, and returns their output and log.
func runCombined(ctx context.Context, t *testing.T, store, router runner, config string, args ...string) (string, error) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	file := filepath.Join(t.TempDir(), "miruvor.yaml")
	os.WriteFile(file, []byte(config), 0o600)
	out, _ := os.Create(file + ".out")
	defer out.Close()
	defer func(was *os.File) { os.Stderr = was }(os.Stderr)
	os.Stderr = out

	fake := func(name, addr string, least memory.Size, run runner) Daemon {
		return Daemon{
			Name: name, Addresses: Addresses{Listen: []string{"addr"}}, Memory: Memory{Min: least, Divide: memory.GoOnly},
			Start: func(Common) (Runner, error) { return run, nil },
			Flags: func(f *pflag.FlagSet) {
				f.String("addr", addr, "")
				f.StringSlice("pd", nil, "")
				f.String("router-config", "", "")
			},
		}
	}
	d := fake("miruvor-kvnode", "127.0.0.1:1", memory.MinStore, store)
	d.Embedded = &Embedded{Daemon: fake("miruvor-router", "127.0.0.1:2", memory.MinRouter, router), ConfigFlag: "router-config"}
	cmd := Command(d)
	cmd.SetOut(out)
	cmd.SetArgs(append([]string{"--timer-slack=0", "--config", file, "--router-config", file}, args...))
	err := cmd.ExecuteContext(ctx)
	text, _ := os.ReadFile(out.Name())
	return string(text), err
}

func untilStopped(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func TestTheHostServesUntilTheEmbeddedDaemonHasStopped(t *testing.T) {
	ctx, signal := context.WithCancel(t.Context())
	ofStore := make(chan context.Context)
	store := func(ctx context.Context) error {
		ofStore <- ctx
		return untilStopped(ctx)
	}
	router := func(ctx context.Context) error {
		storeCtx := <-ofStore
		if s, r := memory.ShareFrom(storeCtx).Size, memory.ShareFrom(ctx).Size; s != 1536*memory.MiB || r != 512*memory.MiB {
			t.Errorf("the daemons report %v and %v", s, r)
		}
		signal()
		<-ctx.Done()
		return storeCtx.Err()
	}
	if _, err := runCombined(ctx, t, store, router, "", "--memory=2GiB"); err != nil {
		t.Error(err)
	}
}

func TestTheFailureOfEitherDaemonEndsBoth(t *testing.T) {
	broken := errors.New("broken")
	fails := func(context.Context) error { return broken }
	for want, both := range map[string][2]runner{"broken": {fails, untilStopped}, "the router of --router-config: broken": {untilStopped, fails}} {
		if _, err := runCombined(t.Context(), t, both[0], both[1], ""); !errors.Is(err, broken) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestTheSettingsOfTwoDaemonsInOneProcess(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	for _, c := range []struct{ config, says, refusal string }{
		{config: "kvnode: {memory: 768MiB}", says: "go_limit=594MiB router_memory=256MiB"},
		{config: "kvnode: {memory: 3GiB}\nrouter: {memory: 1GiB}", says: "router_memory=1024MiB"},
		{config: "memory: 2GiB", says: "which both daemons share"},
		{config: "router: {cores: 3}", says: "--cores of miruvor-kvnode applies to the whole process"},
		{config: "kvnode: {pd: [a, b]}", says: "router:\n  pd: [a, b]"},
		{config: "kvnode: {pd: a}\nrouter: {pd: b}", says: "router:\n  pd: [b]"},
		{config: "kvnode: {memory: 512MiB}", refusal: "at least 768MiB"},
		{config: "kvnode: {memory: 1GiB}\nrouter: {memory: 600MiB}", refusal: "miruvor.yaml:2: --memory takes 600MiB of the 1024MiB"},
		{config: "router: {addr: '127.0.0.1:1'}", refusal: "same port as --addr of miruvor-kvnode"},
		{config: "router: {adr: x}", refusal: "did you mean addr?"},
		{config: "kvnode: {tls-cert: c, tls-key: k}", refusal: "it has no certificate"},
	} {
		out, err := runCombined(t.Context(), t, nil, nil, c.config, "--print-config")
		refused := errors.As(err, new(*flagconfig.Error)) && c.refusal != "" && strings.Contains(err.Error(), c.refusal)
		accepted := err == nil && c.says != "" && strings.Contains(out, c.says)
		if !refused && !accepted {
			t.Errorf("%+v: %v\n%s", c, err, out)
		}
	}
}
