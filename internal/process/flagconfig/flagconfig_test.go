package flagconfig_test

import (
	"errors"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/text/input"
)

type settings struct {
	Level, Addr, Members, Password string
	PD                             []string
	Labels                         map[string]string
	Workers                        int
	Skew                           time.Duration
	NoSleep                        bool
}

// load configures a store from the text of the file m.yaml, variables and arguments.
func load(t *testing.T, text string, environ []string, args ...string) (s settings, l *flagconfig.Loader, err error) {
	t.Helper()
	t.Chdir(t.TempDir())
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&s.Level, "log-level", "info", "")
	l = flagconfig.New("kvnode", f)
	f.StringVar(&s.Addr, "addr", "", "")
	f.StringVar(&s.Members, "members", "", "`name=address`")
	f.StringVar(&s.Password, "password", "", "")
	f.StringSliceVar(&s.PD, "pd", []string{"default:1"}, "")
	f.StringToStringVar(&s.Labels, "label", nil, "`name=value`")
	f.IntVar(&s.Workers, "workers", 0, "")
	f.DurationVar(&s.Skew, "skew", 0, "")
	f.BoolVar(&s.NoSleep, "no-sleep", false, "")
	input.Flags(f, l.Warn)
	if err := errors.Join(os.WriteFile("m.yaml", []byte(text), 0o600), f.Parse(args)); err != nil {
		t.Fatal(err)
	}
	err = l.Load(append([]string{"MIRUVOR_CONFIG=m.yaml"}, environ...))
	return s, l, err
}

const everyType = `# a comment
log-level: warn
router:
  pd: &drivers [a:1, "[::1]:2"]
  of-another-release: 1
pd:
kvnode:
  addr: off
  pd: *drivers
  members: {pd-1: "a:1", pd-2: "b:2"}
  label:
    zone: no
    rack: 010
    room: "null"
  workers: 1_000
  skew: 1s
  no-sleep: yes
`

var everyValue = settings{
	Level: "warn", Addr: "off", Members: "pd-1=a:1,pd-2=b:2", PD: []string{"a:1", "[::1]:2"},
	Labels: map[string]string{"zone": "no", "rack": "010", "room": "null"}, Workers: 1000, Skew: time.Second, NoSleep: true,
}

func TestFilesAreReadAsEditorsSaveThem(t *testing.T) {
	crlf := strings.ReplaceAll(everyType, "\n", "\r\n")
	utf16 := "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00"
	for i, text := range []string{everyType, crlf, "\ufeff" + crlf, utf16, strings.TrimSpace(everyType), "---\n" + everyType + "---\n"} {
		if got, _, err := load(t, text, nil); err != nil || !reflect.DeepEqual(got, everyValue) {
			t.Errorf("variant %d: %+v, %v", i, got, err)
		}
	}
}

func TestTheMostSpecificSourceWins(t *testing.T) {
	const file = "log-level: top\nkvnode: {log-level: section}"
	environ := []string{"MIRUVOR_ROUTER_LOG_LEVEL=other", "MIRUVOR_LOG_LEVEL=\"shared\"\r", "MIRUVOR_KVNODE_LOG_LEVEL=own"}
	for _, c := range []struct {
		want, file    string
		environ, args []string
	}{
		{"info", "", []string{"MIRUVOR_LOG_LEVEL="}, nil},
		{"top", "log-level: top", nil, nil},
		{"section", file, environ[:1], nil},
		{"shared", file, environ[:2], nil},
		{"own", file, environ, nil},
		{"flag", file, environ, []string{"--log-level=flag"}},
	} {
		if got, _, err := load(t, c.file, c.environ, c.args...); err != nil || got.Level != c.want {
			t.Errorf("got %s, want %s: %v", got.Level, c.want, err)
		}
	}
	got, _, err := load(t, everyType, []string{"MIRUVOR_KVNODE_PD=x:1,y:2"}, "--label=host=h")
	if err != nil || strings.Join(got.PD, " ") != "x:1 y:2" || len(got.Labels) != 1 {
		t.Errorf("sources were merged: %+v, %v", got, err)
	}
}

func TestMistakesAreRefusedWithTheirPlace(t *testing.T) {
	for text, want := range map[string]string{
		"kvnode:\n  adr: a":           `m.yaml:2: unknown key "adr" for miruvor-kvnode: did you mean addr?`,
		"kvnode: {one: 1, second: 2}": `unknown key "second"`,
		"kvnode: {config: b.yaml}":    `unknown key "config"`,
		"LOG_LEVEL: a":                "did you mean log-level?",
		"store: {}":                   `"store" outside the sections (pd, kvnode, router)`,
		"addr: a":                     `indent it under "kvnode:"`,
		"pd: [a:1]":                   "m.yaml:1: the section pd must",
		"MIRUVOR_FLAGS=--addr=a":      "the file must",
		"kvnode:\nkvnode:":            `m.yaml:2: the key "kvnode" is also in line 1`,
		"kvnode:\n  addr:":            "addr lacks a value",
		"kvnode: {addr: [a, b]}":      "addr has a list",
		"kvnode: {pd: &a [*a]}":       "pd has a list",
		"kvnode: {skew: 5}":           `skew is "5": write a number with a unit`,
		"kvnode: {workers: 1k}":       "whole number",
		"kvnode: {label: zone}":       "key=value",
		"kvnode:\n\taddr: a":          "indent with spaces",
		"log-level:\u00a0a\nkvnode:":  "no-break spaces",
		"pd:\n---\nkvnode:":           "second document",
	} {
		if _, _, err := load(t, text, nil); !errors.As(err, new(*flagconfig.Error)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
	for variable, want := range map[string]string{
		"MIRUVOR_KVNODE_NO_SLEEP=maybe":   `$MIRUVOR_KVNODE_NO_SLEEP: no-sleep is "maybe"`,
		"MIRUVOR_KVNODE_CONFIG=absent":    "absent: no such file",
		"MIRUVOR_KVNODE_CONFIG=/dev/null": "regular file",
	} {
		if _, _, err := load(t, "", []string{variable}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", variable, err, want)
		}
	}
}

func TestSettingsWithoutEffectAreLogged(t *testing.T) {
	_, l, err := load(t, everyType, []string{"MIRUVOR_KVNODE_WORKER=1", "MIRUVOR_KVNODE_PORT_7610_TCP=x", "MIRUVOR_ENDPOINTS=x"}, "--addr=a")
	var out strings.Builder
	l.Log(slog.New(slog.NewTextHandler(&out, nil)))
	if log := out.String(); err != nil || strings.Count(log, "WARN") != 2 ||
		!strings.Contains(log, "did you mean workers?") || !strings.Contains(log, "overrides addr of m.yaml:8") {
		t.Errorf("%v\n%s", err, log)
	}
}

func TestDoubtfulValuesAreLoggedWithTheirPlace(t *testing.T) {
	got, l, err := load(t, "kvnode:\n  workers: 016\n  label: {zone: '${ZONE}'}", nil)
	var out strings.Builder
	l.Log(slog.New(slog.NewTextHandler(&out, nil)))
	if log := out.String(); err != nil || got.Workers != 16 || got.Labels["zone"] != "${ZONE}" ||
		!strings.Contains(log, "key=workers from=m.yaml:2") || !strings.Contains(log, "key=label from=m.yaml:3") {
		t.Errorf("%+v, %v\n%s", got, err, log)
	}
}

func printed(t *testing.T, text string, args ...string) string {
	t.Helper()
	var out strings.Builder
	_, l, err := load(t, text, nil, args...)
	if err := errors.Join(err, l.Print(&out)); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestThePrintedConfigurationLoads(t *testing.T) {
	text := printed(t, everyType)
	if got, _, err := load(t, text, nil); err != nil || !reflect.DeepEqual(got, everyValue) || !strings.Contains(text, "warn # from m.yaml:2") {
		t.Errorf("%+v, %v\n%s", got, err, text)
	}
}

func TestSecretsAreNotPrinted(t *testing.T) {
	if text := printed(t, "", "--password=mellon", "--pd=https://u:mellon@a:1"); strings.Contains(text, "mellon") || !strings.Contains(text, "@a:1") {
		t.Error(text)
	}
}
