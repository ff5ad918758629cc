// Package yamledit changes single keys of a YAML file that an administrator may have edited. It
// keeps the other keys, their order and the comments.
package yamledit

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// sectionStart matches a top-level key that has no value on the same line, together with the comments above that key.
var sectionStart = regexp.MustCompile(`(?m)\n+((#.*\n)*[\w-]+:$)`)

// File is a parsed YAML file. The embedded Mapping holds the top-level keys.
type File struct {
	Mapping
	original string
	document yaml.Node
	changed  bool
}

// Mapping gives access to the keys at the top level of a YAML file, or in one section. A section is the mapping under
// a top-level key. A missing section is treated as empty, and is created when its first key is set.
type Mapping struct {
	file    *File
	section string
}

// Parse parses the text of a YAML file. The file's first document must be a mapping.
func Parse(text string) (*File, error) {
	f := &File{original: text}
	f.file = f
	// Convert CRLF to LF, because the parser would otherwise see an empty line after each comment.
	if err := yaml.Unmarshal([]byte(strings.ReplaceAll(text, "\r\n", "\n")), &f.document); err != nil {
		return nil, err
	}
	if len(f.document.Content) == 0 || f.document.Content[0].Kind != yaml.MappingNode {
		return nil, errors.New(`the file must begin with lines of the form "key: value"`)
	}
	// Decode the document only to detect duplicate keys and cyclic YAML aliases.
	return f, f.document.Decode(new(map[string]any))
}

// Section returns the mapping under a top-level key.
func (f *File) Section(name string) Mapping { return Mapping{f, name} }

// CopySection copies a section and its comments from another file.
func (f *File) CopySection(from *File, name string) {
	section := from.entries()[name]
	f.put(name, &section)
}

// Encode returns the file's text. If no value has changed, that is exactly the original text.
func (f *File) Encode() (string, error) {
	if !f.changed {
		return f.original, nil
	}
	// With a limit on the width, the encoder would also fold long lines that have not changed.
	text, err := yaml.Dump(&f.document, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	if err != nil {
		return "", err
	}
	// The YAML encoder drops the empty line before each section, and writes the key "<<" as "!!merge <<". Undo both
	// changes.
	result := strings.ReplaceAll(sectionStart.ReplaceAllString(string(text), "\n\n$1"), "!!merge <<", "<<")
	_, err = Parse(result)
	return result, err
}

// Keys returns the sorted keys, including those that are inherited through a YAML merge key (<<).
func (m Mapping) Keys() []string { return slices.Sorted(maps.Keys(m.entries())) }

// Text returns the scalar value of a key, or "" if the key has no such value.
func (m Mapping) Text(key string) string {
	value := m.entries()[key]
	return strings.TrimSpace(resolve(&value).Value)
}

// List returns the items of a key whose value is a YAML list or a comma-separated string.
func (m Mapping) List(key string) (items []string) {
	value := m.entries()[key]
	for _, n := range append([]*yaml.Node{&value}, resolve(&value).Content...) {
		items = append(items, strings.Fields(strings.ReplaceAll(resolve(n).Value, ",", " "))...)
	}
	return items
}

// Set sets a key to a scalar value.
func (m Mapping) Set(key, value string) {
	if m.Text(key) != value {
		m.put(key, quoted(value))
	}
}

// SetList sets a key to a list of strings. An existing list keeps its style and comments, and so does each item that
// stays. The comments of a removed item go with it.
func (m Mapping) SetList(key string, items []string) {
	if slices.Equal(m.List(key), items) {
		return
	}
	list := yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	n := m.node()
	if i := indexOf(n, key); i >= 0 && n.Content[i+1].Kind == yaml.SequenceNode && len(items) > 0 {
		list = *n.Content[i+1]
	}
	former := list.Content
	list.Content = nil
	for _, item := range items {
		node := quoted(item)
		if i := slices.IndexFunc(former, func(n *yaml.Node) bool { return resolve(n).Value == item }); i >= 0 {
			node = former[i]
		}
		list.Content = append(list.Content, node)
	}
	m.put(key, &list)
}

// Delete removes a key, unless it is inherited through a YAML merge key (<<).
func (m Mapping) Delete(key string) {
	n := m.node()
	if i := indexOf(n, key); i >= 0 {
		n.Content, m.file.changed = slices.Delete(n.Content, i, i+2), true
	}
}

func (m Mapping) entries() (all map[string]yaml.Node) {
	_ = m.node().Decode(&all) // If the node is not a mapping, Decode fails, and the result is empty as intended.
	return all
}

func (m Mapping) node() *yaml.Node {
	root := m.file.document.Content[0]
	if m.section == "" {
		return root
	}
	if i := indexOf(root, m.section); i >= 0 {
		return resolve(root.Content[i+1])
	}
	return &yaml.Node{}
}

// put sets the value of a key. It changes an existing node in place, so that YAML aliases of the node get the new
// value too.
func (m Mapping) put(key string, value *yaml.Node) {
	m.file.changed = true
	if m.node().Kind != yaml.MappingNode {
		m.file.put(m.section, &yaml.Node{Kind: yaml.MappingNode})
	}
	n := m.node()
	i := indexOf(n, key)
	if i < 0 {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
		return
	}
	former := n.Content[i+1]
	value.Anchor, value.LineComment = former.Anchor, former.LineComment
	// The parser gives the comment after "key:" to the key if a block follows. Unless a block still does, the encoder
	// would move that comment to the next line.
	if name := n.Content[i]; value.Style != 0 && name.LineComment != "" {
		value.LineComment, name.LineComment = strings.TrimSpace(name.LineComment+" "+value.LineComment), ""
	}
	*former = *value
}

func indexOf(mapping *yaml.Node, key string) int {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return i
		}
	}
	return -1
}

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func quoted(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: text}
}
