package flagconfig

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

const maxFileBytes = 1 << 20

// entry is one "key: value" of the file.
type entry struct {
	key   string
	value *yaml.Node
	where string // file:line
}

// loadFile applies the daemon's section, then the shared keys. It does not look into the
// other sections: their daemons may be of another release.
func (l *Loader) loadFile() error {
	if l.file == "" {
		return nil
	}
	root, err := parse(l.file)
	if err != nil {
		return fmt.Errorf("--config %s: %w", l.file, err)
	}
	top, err := l.entries(root, "the file")
	errs := []error{err}
	var own, shared []entry
	for _, e := range top {
		switch {
		case slices.Contains(sections, e.key):
			entries, err := l.entries(e.value, "the section "+e.key)
			errs = append(errs, err)
			if e.key == l.section {
				own = entries
			}
		case slices.Contains(l.shared, e.key):
			shared = append(shared, e)
		case l.flags.Lookup(e.key) != nil:
			errs = append(errs, fmt.Errorf("%s: the daemons do not share the key %q: indent it under \"%s:\"", e.where, e.key, l.section))
		default:
			errs = append(errs, fmt.Errorf("%s: unknown key %q outside the sections (%s): %s", e.where, e.key, strings.Join(sections, ", "), l.suggest(e.key)))
		}
	}
	for _, e := range slices.Concat(own, shared) {
		errs = append(errs, l.apply(e))
	}
	return errors.Join(errs...)
}

func parse(file string) (*yaml.Node, error) {
	// A pipe would be empty when the daemon has re-executed itself.
	if info, err := os.Stat(file); err == nil && (!info.Mode().IsRegular() || info.Size() > maxFileBytes) {
		return nil, errors.New("give a regular file of at most 1 MiB")
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, errors.Unwrap(err) // the caller names the file
	}
	root := &yaml.Node{Kind: yaml.MappingNode}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, fmt.Errorf("%w (save as UTF-8, indent with spaces, and quote values such as \"[::1]:7400\")", err)
		case empty(document.Content[0]):
		case root.Line > 0:
			return nil, fmt.Errorf("line %d starts a second document: remove the ---", document.Line)
		default:
			root = document.Content[0]
		}
	}
}

func empty(n *yaml.Node) bool { return n.Tag == "!!null" }

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// entries lists a mapping. what names it in errors.
func (l *Loader) entries(n *yaml.Node, what string) ([]entry, error) {
	if n.Kind != yaml.MappingNode && !empty(n) {
		return nil, fmt.Errorf("%s:%d: %s must consist of lines of the form \"key: value\"", l.file, n.Line, what)
	}
	var entries []entry
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		e := entry{pair[0].Value, resolve(pair[1]), fmt.Sprintf("%s:%d", l.file, pair[0].Line)}
		if line, ok := lines[e.key]; ok {
			return nil, fmt.Errorf("%s: the key %q is also in line %d: keep one", e.where, e.key, line)
		}
		lines[e.key] = pair[0].Line
		entries = append(entries, e)
	}
	return entries, nil
}

func (l *Loader) apply(e entry) error {
	f := l.flags.Lookup(e.key)
	if !slices.Contains(l.keys(), f) {
		return fmt.Errorf("%s: unknown key %q for miruvor-%s: %s", e.where, e.key, l.section, l.suggest(e.key))
	}
	values, err := l.values(f, e)
	if err != nil {
		return err
	}
	if !f.Changed {
		return l.set(f, e.where, values...)
	}
	if source := l.sources[f.Name]; !strings.HasPrefix(source, l.file+":") {
		l.ignored = append(l.ignored, fmt.Sprintf("%s overrides %s of %s", source, e.key, e.where))
	}
	return nil
}

// values converts an entry to arguments of its flag. A flag that can be repeated takes a
// list. One whose help shows name=value takes a list or a mapping.
func (l *Loader) values(f *pflag.Flag, e entry) ([]string, error) {
	placeholder, _ := pflag.UnquoteUsage(f)
	pairs := strings.Contains(placeholder, "=")
	_, list := f.Value.(pflag.SliceValue)

	var items []entry
	switch {
	case e.value.Kind == yaml.SequenceNode && (list || pairs):
		for _, n := range e.value.Content {
			items = append(items, entry{value: resolve(n)})
		}
	case e.value.Kind == yaml.MappingNode && pairs:
		var err error
		if items, err = l.entries(e.value, e.key); err != nil {
			return nil, err
		}
	default:
		items = []entry{{value: e.value}}
	}
	var values []string
	for _, item := range items {
		switch text := strings.TrimSpace(item.value.Value); {
		case empty(item.value):
			return nil, fmt.Errorf("%s: %s lacks a value: give one, or remove the key", e.where, e.key)
		case item.value.Kind != yaml.ScalarNode:
			return nil, fmt.Errorf("%s: %s has a list or mapping in place of a value: write it as after --%[2]s", e.where, e.key)
		case item.key != "":
			values = append(values, item.key+"="+text)
		default:
			values = append(values, text)
		}
	}
	if f.Value.Type() == "string" {
		values = []string{strings.Join(values, ",")}
	}
	return values, nil
}
