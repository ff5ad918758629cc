package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// hunk is one change of a unified diff. Its code alone says where it applies: line numbers, comments, empty lines and
// spacing are ignored, so that an edit of those outdates no mutant.
type hunk struct {
	file string
	// Each of the lines begins with a space, a minus or a plus.
	lines []string
}

// patchedSources returns the new text of each file that a patch changes.
func patchedSources(patch string) (map[string]string, error) {
	hunks, err := parseHunks(patch)
	if err != nil {
		return nil, err
	}
	sources := map[string]string{}
	for _, h := range hunks {
		if _, ok := sources[h.file]; !ok {
			source, err := os.ReadFile(h.file)
			if err != nil {
				return nil, err
			}
			sources[h.file] = string(source)
		}
		if sources[h.file], err = h.apply(sources[h.file]); err != nil {
			return nil, err
		}
	}
	return sources, nil
}

func parseHunks(patch string) ([]hunk, error) {
	var hunks []hunk
	file, inHunk := "", false
	for line := range strings.Lines(patch) {
		switch {
		case strings.HasPrefix(line, "diff --git "), strings.HasPrefix(line, "--- a/"):
			inHunk = false
		case strings.HasPrefix(line, "+++ b/"):
			file = strings.TrimSpace(strings.TrimPrefix(line, "+++ b/"))
		case strings.HasPrefix(line, "@@") && file != "":
			hunks, inHunk = append(hunks, hunk{file: file}), true
		case !inHunk, strings.TrimSpace(line) == "":
		case !strings.Contains(" -+", line[:1]):
			return nil, fmt.Errorf("the line %q must begin with a space, a minus or a plus", line)
		case codeOf(line[1:]) != "":
			last := &hunks[len(hunks)-1]
			last.lines = append(last.lines, strings.TrimSuffix(line, "\n")+"\n")
		}
	}
	if len(hunks) == 0 {
		return nil, errors.New("it changes nothing")
	}
	return hunks, nil
}

func (h hunk) apply(source string) (string, error) {
	lines := slices.Collect(strings.Lines(source))
	matched, err := h.locate(lines)
	if err != nil {
		return "", err
	}
	next := matched[0]
	result := slices.Clone(lines[:next])
	for _, line := range h.lines {
		if line[0] == '+' {
			result = append(result, line[1:])
			continue
		}
		at := matched[0]
		result = append(result, lines[next:at]...)
		if line[0] == ' ' {
			result = append(result, lines[at])
		}
		next, matched = at+1, matched[1:]
	}
	return strings.Join(append(result, lines[next:]...), ""), nil
}

// locate returns the index of each line that the hunk keeps or removes. They must occur exactly once, because the
// same change in another place is another bug.
func (h hunk) locate(lines []string) ([]int, error) {
	var want, code []string
	for _, line := range h.lines {
		if line[0] != '+' {
			want = append(want, codeOf(line[1:]))
		}
	}
	var indexes []int
	for i, line := range lines {
		if c := codeOf(line); c != "" {
			code, indexes = append(code, c), append(indexes, i)
		}
	}
	var places [][]int
	for i := range len(code) - len(want) + 1 {
		if slices.Equal(code[i:i+len(want)], want) {
			places = append(places, indexes[i:i+len(want)])
		}
	}
	switch {
	case len(places) == 0:
		return nil, fmt.Errorf("%s no longer has this code, so renew the patch:\n%s", h.file, strings.Join(h.lines, ""))
	case len(places) > 1, len(want) == 0:
		return nil, fmt.Errorf("this fits several places of %s, so add a line of context:\n%s", h.file, strings.Join(h.lines, ""))
	}
	return places[0], nil
}

var comment = regexp.MustCompile(`(^|\s)//.*`)

// codeOf returns a line without its comment and its spaces.
func codeOf(line string) string {
	if strings.Contains(line, "//") {
		line = comment.ReplaceAllString(line, "")
	}
	return strings.Join(strings.Fields(line), "")
}
