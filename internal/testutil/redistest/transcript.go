package redistest

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Transcript is a file of commands with the replies that a real server has given. A test replays it without that
// server:
//
//	server: Redis 7.0
//
//	# A comment.
//	hset h a "two words" => :1
//	hgetall h => *2 a "two words"
//		RESP3 => %1 a "two words"
//	object encoding h => listpack
//		Miruvor (the encoding depends only on the type) => hashtable
//
// The commands run in order on an empty server, once in each [Way]. With the line "ways: alone" they never run in a
// transaction or script. A word in double quotes has the escapes of Go.
//
// The reply behind a command is that of RESP2, as [show] writes it. An indented line has the reply of another way, if
// that does not follow from the first. [Transcript.Record] writes both kinds. Only a line that begins with "Miruvor"
// is written by hand: it marks a deliberate difference, and gives the reason.
//
// No reply may depend on chance or on a clock, apart from what [stable] removes.
type Transcript struct {
	// Server is the release that has given the replies, such as "Valkey 9.1".
	Server string
	// Ways lists the ways in which the commands run.
	Ways []Way

	path  string
	lines []line
}

// line is a line of a transcript, with the indented lines below it.
type line struct {
	number  int
	text    string            // without the reply
	args    []string          // nil unless the line is a command
	replies map[string]string // by the name of the way
	// ours is Miruvor's reply if that differs on purpose, and reason says why it does.
	ours, reason string
}

const arrow = " => "

// ReadTranscript reads a transcript, and fails the test if it is malformed.
func ReadTranscript(t testing.TB, path string) *Transcript {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	tr := &Transcript{Ways: allWays(), path: path}
	for i, text := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n") {
		if err := tr.parse(i+1, text); err != nil {
			t.Fatalf("%s:%d: %v", path, i+1, err)
		}
	}
	if tr.Server == "" {
		t.Fatalf(`%s names no server: begin it with a line such as "server: Redis 7.0"`, path)
	}
	return tr
}

func (tr *Transcript) parse(number int, text string) (err error) {
	l := line{number: number, text: text}
	switch {
	case text == "" || text[0] == '#':
	case text[0] == '\t':
		return tr.parseOtherReply(text[1:])
	case strings.HasPrefix(text, "server: "):
		tr.Server = strings.TrimPrefix(text, "server: ")
	case text == "ways: alone":
		tr.Ways = slices.DeleteFunc(tr.Ways, func(w Way) bool { return w.within != alone })
	default:
		command, reply, _ := strings.Cut(text, arrow)
		l.text, l.replies = command, map[string]string{firstWay: reply}
		l.args, err = splitWords(command)
	}
	tr.lines = append(tr.lines, l)
	return err
}

var deliberate = regexp.MustCompile(`^Miruvor \((.+)\)$`)

func (tr *Transcript) parseOtherReply(text string) error {
	if len(tr.lines) == 0 || tr.lines[len(tr.lines)-1].args == nil {
		return errors.New("an indented line must follow a command")
	}
	l := &tr.lines[len(tr.lines)-1]
	name, reply, _ := strings.Cut(text, arrow)
	switch m := deliberate.FindStringSubmatch(name); {
	case m != nil && reply != "":
		l.ours, l.reason = reply, m[1]
	case slices.ContainsFunc(tr.Ways, func(w Way) bool { return w.String() == name }):
		l.replies[name] = reply
	default:
		return fmt.Errorf(`an indented line must be "Miruvor (REASON) => REPLY", or begin with one of %q`, tr.Ways)
	}
	return nil
}

var word = regexp.MustCompile(`"(\\.|[^"\\])*"|\S+`)

func splitWords(command string) (args []string, err error) {
	for _, arg := range word.FindAllString(command, -1) {
		if arg[0] == '"' {
			if arg, err = strconv.Unquote(arg); err != nil {
				return nil, fmt.Errorf("a word in double quotes must be a string of Go: %w", err)
			}
		}
		args = append(args, arg)
	}
	return args, nil
}

// Accepted returns the commands that the server has answered without an error.
func (tr *Transcript) Accepted() (commands [][]string) {
	for _, l := range tr.lines {
		if reply := l.replies[firstWay]; reply != "" && reply[0] != '-' {
			commands = append(commands, l.args)
		}
	}
	return commands
}

// Replay sends the commands to an empty Miruvor, and reports each reply that differs from the transcript.
func (tr *Transcript) Replay(t testing.TB, c *Conn, way Way) {
	t.Helper()
	way.begin(c)
	for _, l := range tr.lines {
		if l.args == nil {
			continue
		}
		want := way.expected(l.replies)
		if l.replies[firstWay] == "" {
			t.Fatalf("%s:%d: the command has no reply yet: record it with %s", tr.path, l.number, tr.Server)
		}
		if l.ours == l.replies[firstWay] {
			t.Errorf("%s:%d: Miruvor's reply is that of %s: remove its line", tr.path, l.number, tr.Server)
		}
		if l.ours != "" {
			want = way.expected(map[string]string{firstWay: l.ours})
		}
		if got := way.do(c, l.args); got != want {
			t.Errorf("%s:%d: %s (%s)\n got %s\nwant %s", tr.path, l.number, l.text, way, got, want)
		}
	}
}

// Record sends the commands to the redis-server in PATH, and returns the text of the transcript with its replies. It
// skips the test unless that server is the release that the transcript names.
func (tr *Transcript) Record(t testing.TB) string {
	t.Helper()
	needRelease(t, tr.Server)
	recorded := make([]map[string]string, len(tr.lines))
	for _, way := range tr.Ways {
		c := Dial(t, Redis(t))
		way.begin(c)
		for i, l := range tr.lines {
			if l.args == nil {
				continue
			}
			if reply := way.do(c, l.args); recorded[i] == nil {
				recorded[i] = map[string]string{firstWay: reply}
			} else if reply != way.expected(recorded[i]) {
				recorded[i][way.String()] = reply
			}
		}
	}
	var text strings.Builder
	for i, l := range tr.lines {
		text.WriteString(l.text)
		for _, way := range tr.Ways {
			if reply, ok := recorded[i][way.String()]; ok {
				if way.String() != firstWay {
					text.WriteString("\n\t" + way.String())
				}
				text.WriteString(arrow + reply)
			}
		}
		if l.ours != "" {
			text.WriteString("\n\tMiruvor (" + l.reason + ")" + arrow + l.ours)
		}
		text.WriteString("\n")
	}
	return text.String()
}
