package e2e

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// interfaceList has one line for each name that users' scripts may depend on.
const interfaceList = "testdata/interfaces.txt"

// promisedLoadVerbs are the verbs of miruload that the list covers. The others are studies, which any release can change.
var promisedLoadVerbs = []string{"run", "compare", "clean", "completion", "help"}

var (
	helpSection = regexp.MustCompile(`(?m)^([A-Z].*):\n((?:  .*\n)+)`)
	notVerbs    = regexp.MustCompile(`^(Usage|Aliases|Examples|Flags|Global Flags)`)
	helpFlags   = regexp.MustCompile(`(?m)^Flags(?: [a-z ]+)?:\n((?: .*\n?)+)`)
	helpFlag    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w.-]+)`)
	metricType  = regexp.MustCompile(`(?m)^# TYPE (miruvor_\w+) (\w+)$`)
	metricLine  = regexp.MustCompile(`(?m)^(miruvor_\w+)\{(.*)\}`)
	metricLabel = regexp.MustCompile(`(\w+)="[^"]*"`)
)

// The binaries still have every verb, flag, setting, route, Redis command and
// metric of the list. make lint runs this test; make interfaces adds new names.
func TestListedInterfacesExist(t *testing.T) {
	offered := interfaces{}
	for _, binary := range []string{"miructl", "miruload", "miruvor-pd", "miruvor-kvnode", "miruvor-router"} {
		offered.addCommand(t, binary)
	}
	c := startCluster(t, 3, 3, fewReplicas)
	c.ctl("kv", "put", "key", "value")
	c.rotateLeaders(0) // some metrics appear with the first operation
	c.rotateLeaders(1)
	offered.addSettings(c)
	offered.addRoutes(c.router)
	offered.addRedisCommands(c.router)
	offered.addMetrics("miruvor-pd", c.pd)
	offered.addMetrics("miruvor-kvnode", c.stores[0])
	offered.addMetrics("miruvor-router", c.router)

	listed := readLines(t, interfaceList)
	for _, name := range listed {
		if !offered[name] {
			t.Errorf("%q is gone, and users may depend on it: keep it working, or remove it from the list and say so in the changelog", name)
		}
		delete(offered, name)
	}
	added := slices.Sorted(maps.Keys(offered))
	if os.Getenv("E2E_UPDATE") != "" {
		writeLines(t, interfaceList, slices.Sorted(slices.Values(append(listed, added...))))
	} else if len(added) > 0 {
		t.Logf("not protected yet; make interfaces adds them to %s:\n%s", interfaceList, strings.Join(added, "\n"))
	}
}

// flagLines returns the lines of a command's own flags. The help of a daemon has several groups of them.
func flagLines(help string) string {
	var lines strings.Builder
	for _, group := range helpFlags.FindAllStringSubmatch(help, -1) {
		lines.WriteString(group[1])
	}
	return lines.String()
}

// verbsOf returns the subcommands that a help lists, under one heading or several.
func verbsOf(help string) (verbs []string) {
	_, sections, _ := strings.Cut(help, "Usage:\n")
	for _, section := range helpSection.FindAllStringSubmatch(sections, -1) {
		if notVerbs.MatchString(section[1]) {
			continue
		}
		for line := range strings.Lines(section[2]) {
			verbs = append(verbs, strings.Fields(line)[0])
		}
	}
	return verbs
}

// interfaces is a set of lines of the list.
type interfaces map[string]bool

func (s interfaces) add(words ...string) { s[strings.Join(words, " ")] = true }

// addCommand adds a command, its flags and its subcommands, as --help shows them.
func (s interfaces) addCommand(t *testing.T, command string) {
	words := strings.Fields(command + " --help")
	help := output(t, built(t, words[0]), words[1:]...)
	s.add("verb", command)
	for _, flag := range helpFlag.FindAllStringSubmatch(flagLines(help), -1) {
		for _, name := range flag[1:] {
			if name != "" && flag[2] != "--help" {
				s.add("flag", command, name)
			}
		}
	}
	for _, verb := range verbsOf(help) {
		if command != "miruload" || slices.Contains(promisedLoadVerbs, verb) {
			s.addCommand(t, command+" "+verb)
		}
	}
}

func (s interfaces) addSettings(c *cluster) {
	var config struct{ Settings []struct{ Name string } }
	if err := c.queryJSON(&config, "config", "get"); err != nil {
		c.t.Fatal(err)
	}
	for _, setting := range config.Settings {
		s.add("setting", setting.Name)
	}
}

// addRoutes reads the OpenAPI document, which the tests of router/internal/api/rest compare
// with the handlers.
func (s interfaces) addRoutes(router *process) {
	page, err := get("http://" + router.http + "/v1/openapi.json")
	if err != nil {
		router.t.Fatal(err)
	}
	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(page.body), &document); err != nil {
		router.t.Fatal(err)
	}
	for path, item := range document.Paths {
		for _, method := range []string{"get", "head", "put", "post", "patch", "delete"} {
			if item[method] != nil {
				s.add("route", strings.ToUpper(method), path)
			}
		}
	}
}

func (s interfaces) addRedisCommands(router *process) {
	conn := redis.NewClient(&redis.Options{Addr: router.redis})
	defer conn.Close()
	names, err := conn.CommandList(router.t.Context(), nil).Result()
	if err != nil {
		router.t.Fatal(err)
	}
	for _, name := range names {
		s.add("redis", name)
	}
}

// addMetrics adds the routes of a metrics port, and its metrics with their types
// and labels.
func (s interfaces) addMetrics(binary string, p *process) {
	for _, path := range []string{"/metrics", "/healthz", "/readyz", "/version", "/debug/pprof/"} {
		page, err := get("http://" + p.metrics + path)
		if err != nil {
			p.t.Fatal(err)
		}
		if page.code != http.StatusNotFound {
			s.add("route", binary, "GET", path)
		}
		for _, metric := range metricType.FindAllStringSubmatch(page.body, -1) {
			s.add("metric", metric[1], metric[2])
		}
		for _, series := range metricLine.FindAllStringSubmatch(page.body, -1) {
			for _, label := range metricLabel.FindAllStringSubmatch(series[2], -1) {
				s.add("metric", series[1], "label", label[1])
			}
		}
	}
}

// output runs a program that must succeed, and returns what it printed.
func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func readLines(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}

func writeLines(t *testing.T, file string, lines []string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
