package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const maxYAMLBytes = 1 << 20

// Entry is one "key: value" pair of a YAML file. The value is kept as text. Otherwise YAML's type rules would read
// "zone: no" as false, and "rack: 010" as 8.
type Entry struct {
	Key string

	value *yaml.Node
	file  string
	line  int
}

// YAML reads a YAML file and returns its top-level entries. The file must not hold several documents. Keys that begin
// with "x-" are omitted: they let users define YAML anchors for use elsewhere in the file.
func YAML(file string) ([]Entry, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxYAMLBytes+1))
	if err != nil {
		return nil, err
	}
	root, err := document(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	entries, err := Entry{value: root, file: file}.Entries("the file")
	return slices.DeleteFunc(entries, func(e Entry) bool { return strings.HasPrefix(e.Key, "x-") }), err
}

// document parses a YAML file and returns its root node. It fails if the file has several non-empty YAML documents,
// separated by "---".
func document(text []byte) (*yaml.Node, error) {
	if len(text) > maxYAMLBytes {
		return nil, errors.New("give a file of at most 1 MiB")
	}
	root := &yaml.Node{Kind: yaml.MappingNode}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var next yaml.Node
		switch err := decoder.Decode(&next); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil && bytes.ContainsRune(text, '\u00a0'): // text copied from a web page can contain no-break spaces
			return nil, fmt.Errorf("%w (replace the no-break spaces, U+00A0, with plain ones)", err)
		case err != nil:
			return nil, fmt.Errorf("%w (save as UTF-8, indent with spaces, and quote values such as \"[::1]:7400\")", err)
		case next.Content[0].Tag == "!!null":
		case root.Line > 0:
			return nil, fmt.Errorf("line %d starts a second document: remove the ---", next.Line)
		default:
			root = next.Content[0]
		}
	}
}

// Where returns file:line.
func (e Entry) Where() string { return fmt.Sprintf("%s:%d", e.file, e.line) }

// Empty reports whether the key has no value.
func (e Entry) Empty() bool { return e.value.Tag == "!!null" }

// IsMapping reports whether the value has entries of its own.
func (e Entry) IsMapping() bool { return e.value.Kind == yaml.MappingNode }

// Text returns the entry's value. It fails if there is no value, or if the value is a list or a mapping.
func (e Entry) Text() (string, error) {
	switch {
	case e.Empty():
		return "", fmt.Errorf("%s: %s lacks a value: give one, or remove the key", e.Where(), e.Key)
	case e.value.Kind != yaml.ScalarNode:
		return "", fmt.Errorf("%s: %s has a list or mapping in place of a value: write it as on the command line", e.Where(), e.Key)
	}
	return strings.TrimSpace(e.value.Value), nil
}

// Items returns the items of a list. Any other value is a list of one.
func (e Entry) Items() []Entry {
	if e.value.Kind != yaml.SequenceNode {
		return []Entry{e}
	}
	var items []Entry
	for _, n := range e.value.Content {
		items = append(items, Entry{e.Key, resolve(n), e.file, n.Line})
	}
	return items
}

// Entries returns the entries of a mapping, including those that a merge key (<<) brings in. The argument is the
// mapping's name for error messages.
func (e Entry) Entries(what string) ([]Entry, error) {
	m := merger{keys: map[string]bool{}, visited: map[*yaml.Node]bool{}}
	if err := m.add(e, what); err != nil {
		return nil, err
	}
	return m.entries, nil
}

// merger combines YAML mappings, and keeps the first entry for each key. It visits each mapping only once, because
// aliases can form cycles.
type merger struct {
	entries []Entry
	keys    map[string]bool
	visited map[*yaml.Node]bool
}

func (m *merger) add(mapping Entry, what string) error {
	if !mapping.IsMapping() && !mapping.Empty() {
		return fmt.Errorf("%s:%d: %s must consist of lines of the form \"key: value\"", mapping.file, mapping.value.Line, what)
	}
	if m.visited[mapping.value] {
		return nil
	}
	m.visited[mapping.value] = true
	var merged []Entry
	lines := map[string]int{}
	for pair := range slices.Chunk(mapping.value.Content, 2) {
		e := Entry{pair[0].Value, resolve(pair[1]), mapping.file, pair[0].Line}
		switch {
		case lines[e.Key] != 0:
			return fmt.Errorf("%s: the key %q is also in line %d: keep one", e.Where(), e.Key, lines[e.Key])
		case pair[0].Tag == "!!merge":
			merged = e.Items()
		case !m.keys[e.Key]:
			m.keys[e.Key] = true
			m.entries = append(m.entries, e)
		}
		lines[e.Key] = e.line
	}
	for _, other := range merged {
		if err := m.add(other, "the value of <<"); err != nil {
			return err
		}
	}
	return nil
}

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
