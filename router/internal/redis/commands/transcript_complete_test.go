package commands_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// withoutTranscript gives the reason for each command, subcommand or option that no transcript has a successful line
// for. A command stands for its subcommands and options, and an option is written as "command/option".
func withoutTranscript() map[string]string {
	reasons := map[string]string{}
	for reason, names := range map[string]string{
		"the reply describes the server, its clock or its connections": `info time lastsave monitor hello client|id client|info client|list
			command|count command|docs slowlog|len latency|latest`,
		"the text lists only the subcommands that Miruvor serves": `client|help command|help config|help function|help latency|help
			memory|help module|help object|help pubsub|help script|help slowlog|help xgroup|help xinfo|help`,
		"tracking waits for the change feed, with a deadline": `client|caching client|tracking/on client|tracking/redirect client|tracking/prefix
			client|tracking/bcast client|tracking/optin client|tracking/optout client|tracking/noloop`,
		"users and their permissions are not those of Redis":      "acl auth",
		"it succeeds only in cluster mode":                        "cluster asking readonly readwrite",
		"it succeeds only while another connection runs a script": "script|kill function|kill",
		"it succeeds only with an LFU policy":                     "object|freq",
		"it ends the connection, or is not answered":              "quit client|reply/off client|reply/skip",
	} {
		for name := range strings.FieldsSeq(names) {
			reasons[name] = reason
		}
	}
	return reasons
}

func isExcused(reasons map[string]string, name string) bool {
	command, _, _ := strings.Cut(name, "/")
	parent, _, _ := strings.Cut(command, "|")
	return reasons[name] != "" || reasons[command] != "" || reasons[parent] != ""
}

// inTranscripts returns what the transcripts have successful lines for, named as in [withoutTranscript]. It takes
// every argument for an option, and also lists it without its command, as "/option".
func inTranscripts(t *testing.T) map[string]bool {
	found := map[string]bool{}
	for _, path := range transcriptPaths(t) {
		for _, args := range redistest.ReadTranscript(t, path).Accepted() {
			for _, command := range []string{"", args[0], strings.Join(args[:min(2, len(args))], "|")} {
				found[strings.ToLower(command)] = true
				for _, arg := range args {
					found[strings.ToLower(command+"/"+arg)] = true
				}
			}
		}
	}
	return found
}

func servedCommands(t *testing.T) []string {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	names, err := resptest.GoRedis(t, addr, 2).CommandList(t.Context(), nil).Result()
	if err != nil || len(names) == 0 {
		t.Fatalf("COMMAND LIST: %v, %v", names, err)
	}
	return names
}

const addALine = "add a line to a transcript in testdata and record it, or give a reason in withoutTranscript"

func TestEveryCommandIsInATranscript(t *testing.T) {
	found, reasons, served := inTranscripts(t), withoutTranscript(), servedCommands(t)
	for _, name := range served {
		if !found[name] && !isExcused(reasons, name) {
			t.Errorf("%s has no recorded reply: %s", name, addALine)
		}
	}
	for name := range reasons {
		if command, _, _ := strings.Cut(name, "/"); found[name] || !slices.Contains(served, command) {
			t.Errorf("%s is in a transcript, or is not served: remove it from withoutTranscript", name)
		}
	}
}

// The command table does not list options, so this test takes them from the source of this package. It cannot tell to
// which commands an option belongs.
func TestEveryOptionThatIsParsedIsInATranscript(t *testing.T) {
	found := inTranscripts(t)
	paths, _ := filepath.Glob("*.go") // the pattern is valid
	options := 0
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") || path == "rows.go" { // that file compares the names of groups
			continue
		}
		for _, option := range comparedWords(t, path) {
			options++
			if !found["/"+option] {
				t.Errorf("%s parses %s, which has no recorded reply: add a line to a transcript in testdata, and record it", path, option)
			}
		}
	}
	if options < 100 {
		t.Errorf("only %d options were found: adapt comparedWords to how they are parsed", options)
	}
}

// comparedWords returns the lower-case words that a Go file has in comparisons, as cases, or as keys of maps.
func comparedWords(t *testing.T, path string) (words []string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	quotedWord := regexp.MustCompile(`^"[a-z]+"$`)
	for node := range ast.Preorder(file) {
		var operands []ast.Expr
		switch n := node.(type) {
		case *ast.CaseClause:
			operands = n.List
		case *ast.KeyValueExpr:
			operands = []ast.Expr{n.Key}
		case *ast.BinaryExpr:
			if n.Op == token.EQL || n.Op == token.NEQ {
				operands = []ast.Expr{n.X, n.Y}
			}
		}
		for _, operand := range operands {
			if literal, ok := operand.(*ast.BasicLit); ok && quotedWord.MatchString(literal.Value) {
				words = append(words, strings.Trim(literal.Value, `"`))
			}
		}
	}
	return words
}

func TestEveryOptionThatRedisDocumentsIsInATranscript(t *testing.T) {
	redis := redistest.Dial(t, redistest.Redis70(t))
	found, reasons := inTranscripts(t), withoutTranscript()
	tokens, options := regexp.MustCompile(`\ntoken\r\n\$\d+\r\n([^\r"]+)`), 0
	for _, name := range servedCommands(t) {
		docs := redis.Do("command", "docs", name)
		if strings.Contains(docs, "\nsubcommands\r") { // each is in the list itself
			continue
		}
		for _, m := range tokens.FindAllStringSubmatch(docs, -1) {
			options++
			if option := name + "/" + strings.ToLower(m[1]); !found[option] && !isExcused(reasons, option) {
				t.Errorf("%s has no recorded reply: %s", option, addALine)
			}
		}
	}
	if options == 0 {
		t.Error("COMMAND DOCS has named no option")
	}
}
