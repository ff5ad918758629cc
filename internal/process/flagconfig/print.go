package flagconfig

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

var (
	secretName  = regexp.MustCompile(`(password|token|secret)$`)
	yamlNull    = regexp.MustCompile(`^(|~|null|Null|NULL)$`)
	urlUserinfo = regexp.MustCompile(`://[^/]*@`)
)

// Print writes the configuration in the format of a --config file, with the source of each value.
//
// Default values are commented out, so that using the output as a configuration file does not freeze them. Some
// defaults must follow other flags.
func (l *Loader) Print(w io.Writer) error {
	var set, defaults strings.Builder
	for _, f := range l.keys() {
		text, err := yaml.Marshal(l.node(f))
		if err != nil {
			return fmt.Errorf("print --%s: %w", f.Name, err)
		}
		if value := strings.TrimSpace(string(text)); f.Changed {
			fmt.Fprintf(&set, "  %s: %s # from %s\n", f.Name, value, l.sources[f.Name])
		} else {
			fmt.Fprintf(&defaults, "  # %s: %s\n", f.Name, value)
		}
	}
	_, err := fmt.Fprintf(w, "%s:\n%s\n  # Defaults. --help explains them, and which follow other flags.\n%s", l.section, &set, &defaults)
	return err
}

// node returns the value of a flag as a YAML node that prints on one line.
func (l *Loader) node(f *pflag.Flag) *yaml.Node {
	scalar := func(value string) *yaml.Node {
		n := &yaml.Node{Kind: yaml.ScalarNode, Value: redact(f, value)}
		if yamlNull.MatchString(n.Value) || strings.Contains(value, "\n") {
			n.Style = yaml.DoubleQuotedStyle
		}
		return n
	}
	n := &yaml.Node{Style: yaml.FlowStyle}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		n.Kind = yaml.SequenceNode
		for _, item := range list.GetSlice() {
			n.Content = append(n.Content, scalar(item))
		}
		return n
	}
	if pairs, err := l.flags.GetStringToString(f.Name); err == nil {
		n.Kind = yaml.MappingNode
		for _, name := range slices.Sorted(maps.Keys(pairs)) {
			n.Content = append(n.Content, scalar(name), scalar(pairs[name]))
		}
		return n
	}
	return scalar(f.Value.String())
}

// redact removes secrets from a flag's value. It hides the whole value if the flag's name suggests a secret.
// Otherwise it hides only the credentials in a URL.
func redact(f *pflag.Flag, value string) string {
	if value != "" && f.Value.Type() != "bool" && secretName.MatchString(f.Name) {
		return "REDACTED"
	}
	return urlUserinfo.ReplaceAllString(value, "://REDACTED@")
}
