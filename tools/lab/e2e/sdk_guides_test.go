package e2e

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// guideTask is a section of a guide that shows one task in Go, Python and Node.js.
type guideTask struct {
	page, heading string
	// use follows the example, in each language, if that only declares functions.
	use map[string]string
	// endless says that the example does not end by itself. It runs once, and the later steps happen meanwhile.
	endless bool
	// restarts says that the example does not end by itself either, and is killed after each step.
	restarts  bool
	withoutGo bool
	steps     []guideStep
}

type guideStep struct {
	given  string // operations of miructl kv txn, which precede the run
	prints string // a regular expression for all output, or for one line of an endless example
	fails  bool
	// keys has all keys and values under the prefix afterwards.
	prefix, keys string
}

var guideTasks = []guideTask{
	{page: "transactions.md", heading: "Read, decide, write", steps: []guideStep{
		{given: "put dir/docs d put file/docs/a x", prints: ".*docs still has file/docs/a.*", fails: true, prefix: "dir/", keys: "dir/docs d"},
		{given: "del file/docs/a", prefix: "dir/"},
	}},
	{page: "transactions.md", heading: "Count without conflicts", steps: []guideStep{
		{given: "del file/docs/a put used/docs 2", prefix: "used/", keys: "used/docs 7"},
		{prefix: "used/", keys: "used/docs 7"},
	}},
	{page: "transactions.md", heading: "Compare, then, else", steps: []guideStep{
		{given: "put job/runs x", prints: ".*NOT_AN_INTEGER.*", fails: true, prefix: "job/", keys: "job/runs x"},
		{given: "del job/runs", prefix: "job/", keys: "job/owner ann job/runs 1"},
		{prints: "held by ann", prefix: "job/", keys: "job/owner ann job/runs 1"},
	}},
	{page: "scans.md", heading: "Read from any replica", steps: []guideStep{{given: "put prices 3", prints: "3"}}},
	{page: "scans.md", heading: "Scan keys in order", steps: []guideStep{
		{given: "put fruit/lime green put fruit/fig blue put fruits 2", prints: "fruit/fig blue\nfruit/lime green"},
	}},
	{page: "scans.md", heading: "Read one state", steps: []guideStep{{given: "put fruit/lime green put fruit/fig blue", prints: "2 kinds"}}},
	{page: "scans.md", heading: "Read and write in batches", steps: []guideStep{
		{given: "put fruit/lime green del fruit/fig", prints: "red (false|None|undefined)", prefix: "fruit/", keys: "fruit/apple red"},
	}},
	{page: "watch.md", heading: "Keep a cache", endless: true, steps: []guideStep{
		{given: "put {config}/color blue put {config}/size big", prints: "big blue"},
		{given: "put {config}/color green del {config}/size", prints: "green"},
	}},
	{page: "watch.md", heading: "Resume after a restart", restarts: true, steps: []guideStep{
		{given: "put order/1 a", prints: "order/1"},
		{given: "put order/2 b", prints: "order/2"},
	}},
	{page: "watch.md", heading: "List, then watch", endless: true, steps: []guideStep{
		{given: "del job/owner del job/runs put job/1 a", prints: "found job/1"},
		{given: "put job/2 b", prints: "written job/2"},
	}},
	{page: "sdks.md", heading: "Errors and overload", withoutGo: true, steps: []guideStep{
		{given: "put visits x", prints: ".*RefusedError: NOT_AN_INTEGER.*", fails: true},
		{given: "del visits", prefix: "visits", keys: "visits 1"},
	}},
	{page: "keys.md", heading: "Build keys", use: map[string]string{
		"go":     `fmt.Printf("%s %s\n", ticketKey("ann", 9), ticketKey("é}/", 10))`,
		"python": `print(ticket_key("ann", 9), ticket_key("é}/", 10))`,
		"js":     `console.log(ticketKey("ann", 9), ticketKey("é}/", 10));`,
	}, steps: []guideStep{{prints: `ticket/\{616e6e\}/0{19}9 ticket/\{c3a97d2f\}/0{18}10`}}},
}

// The browser's example needs no client of ours.
const guideInABrowser = "In a browser"

var (
	guideHeading = regexp.MustCompile(`(?m)^#+ `)
	guideBlock   = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```")
)

// guideExamples maps each heading of a guide that has examples to their code in each language.
func guideExamples(t *testing.T, page string) map[string]map[string]string {
	sections := map[string]map[string]string{}
	for _, section := range guideHeading.Split(deployed(t, "../docs/guides/"+page), -1) {
		heading, _, _ := strings.Cut(section, "\n")
		for _, block := range guideBlock.FindAllStringSubmatch(section, -1) {
			if sections[heading] == nil {
				sections[heading] = map[string]string{}
			}
			sections[heading][block[1]] += block[2]
		}
	}
	return sections
}

func (task guideTask) isIn(language string) bool {
	return language != "go" || !task.withoutGo
}

func (task guideTask) code(t *testing.T, language string) string {
	code := guideExamples(t, task.page)[task.heading][language]
	if code == "" && task.isIn(language) {
		t.Fatalf("%q in %s has no example in %s", task.heading, task.page, language)
	}
	return code + task.use[language] + "\n"
}

func TestEachExampleOfTheGuidesHasThreeLanguagesAndATest(t *testing.T) {
	for _, task := range guideTasks {
		for _, language := range []string{"go", "python", "js"} {
			task.code(t, language)
		}
	}
	for _, page := range []string{"transactions.md", "scans.md", "watch.md", "keys.md"} {
		for heading := range guideExamples(t, page) {
			isTested := slices.ContainsFunc(guideTasks, func(task guideTask) bool { return task.page == page && task.heading == heading })
			if !isTested && heading != guideInABrowser {
				t.Errorf("no test runs %q in %s: add it to guideTasks", heading, page)
			}
		}
	}
}

// The examples run as printed. Each language has a namespace of its own.
func TestSDKClientsRunTheExamplesOfTheGuides(t *testing.T) {
	sdkRuntimes(t)
	root, _ := filepath.Abs("../../..")
	c := startCluster(t, 1, 2, fewReplicas)
	for _, language := range []string{"go", "python", "js"} {
		c.ctl("namespace", "create", language)
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			command := buildGuideProgram(t, root, language)
			for i, task := range guideTasks {
				if !task.isIn(language) {
					continue
				}
				t.Run(task.heading, func(t *testing.T) {
					run := guideRun{t: t, cluster: &cluster{t: t, router: c.router}, namespace: language}
					run.command = slices.Concat(command, []string{c.router.addr, language, fmt.Sprint(i)})
					run.all(task)
				})
			}
		})
	}
}

// buildGuideProgram puts the examples of one language into its frame from testdata/guides, and returns the command.
func buildGuideProgram(t *testing.T, root, language string) []string {
	var tasks strings.Builder
	for _, task := range guideTasks {
		switch code := task.code(t, language); language {
		case "go":
			fmt.Fprintf(&tasks, "func(ctx context.Context, kv *client.Client) (err error) {\n{\n%sreturn err\n}\n},\n", code)
		case "python":
			fmt.Fprintf(&tasks, "%q,\n", code)
		case "js":
			fmt.Fprintf(&tasks, "async () => {\n%s},\n", code)
		}
	}
	frame, err := os.ReadFile("testdata/guides/" + language + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	source := strings.NewReplacer("@TASKS@", tasks.String(), "@ROOT@", root).Replace(string(frame))
	dir := t.TempDir()
	file := filepath.Join(dir, map[string]string{"go": "main.go", "python": "main.py", "js": "main.mjs"}[language])
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	switch language {
	case "python":
		return []string{"env", "PYTHONPATH=" + root + "/router/sdk/python", "/usr/bin/python3", "-Bu", file}
	case "js":
		return []string{"node", file}
	}
	output(t, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir+"/main", file)
	return []string{dir + "/main"}
}

// guideRun runs one example in one language.
type guideRun struct {
	t         *testing.T
	cluster   *cluster
	namespace string
	command   []string
}

func (r guideRun) all(task guideTask) {
	if task.endless {
		r.follow(task.steps...)
		return
	}
	for _, step := range task.steps {
		if task.restarts {
			r.follow(step)
		} else {
			r.once(step)
		}
	}
}

func (r guideRun) once(step guideStep) {
	r.prepare(step)
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, r.command[0], r.command[1:]...).CombinedOutput()
	if (err != nil) != step.fails || !step.matches(string(out)) {
		r.t.Fatalf("after %q it ends with %v, and prints\n%s\nwant %q", step.given, err, out, step.prints)
	}
	if step.prefix == "" {
		return
	}
	if got := strings.Join(strings.Fields(withoutExpiries(r.kv("scan --prefix "+step.prefix))), " "); got != step.keys {
		r.t.Fatalf("after %q it leaves %q, want %q", step.given, got, step.keys)
	}
}

// follow expects one new line after each step. An empty batch repeats the last line.
func (r guideRun) follow(steps ...guideStep) {
	r.prepare(steps[0])
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.command[0], r.command[1:]...)
	cmd.Stderr = r.t.Output()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		r.t.Fatal(err)
	}
	defer func() {
		cancel()
		_ = cmd.Wait() // reports that the command was killed
	}()
	lines, last := bufio.NewScanner(out), ""
	for i, step := range steps {
		if i > 0 {
			r.prepare(step)
		}
		for lines.Text() == last {
			if !lines.Scan() {
				r.t.Fatalf("after %q it prints nothing, want %q", step.given, step.prints)
			}
		}
		last = lines.Text()
		if !step.matches(last) {
			r.t.Fatalf("after %q it prints %q, want %q", step.given, last, step.prints)
		}
	}
}

func (r guideRun) prepare(step guideStep) {
	if step.given != "" {
		r.kv("txn " + step.given)
	}
}

func (r guideRun) kv(line string) string {
	return r.cluster.ctl(strings.Fields("kv " + line + " --namespace " + r.namespace)...)
}

func (s guideStep) matches(output string) bool {
	return regexp.MustCompile("(?s)^" + s.prints + "$").MatchString(strings.TrimSpace(output))
}
