package flagconfig

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/text/input"
)

// loadFile applies this daemon's section of the configuration file, and then the top-level keys that all daemons
// share. It ignores the contents of the other sections, because their daemons may be of another release.
func (l *Loader) loadFile() error {
	if l.file == "" {
		return nil
	}
	switch info, err := os.Stat(l.file); {
	case err != nil:
		return fmt.Errorf("--config %s: %w", l.file, errors.Unwrap(err))
	// Refuse pipes and other special files. The daemon re-executes itself during startup, and so reads its
	// configuration twice. A pipe would be empty the second time.
	case !info.Mode().IsRegular():
		return fmt.Errorf("--config %s: give a regular file", l.file)
	}
	top, err := input.YAML(l.file)
	errs := []error{err}
	var own, shared []input.Entry
	for _, e := range top {
		switch {
		case slices.Contains(sections, e.Key):
			entries, err := e.Entries("the section " + e.Key)
			errs = append(errs, err)
			if e.Key == l.section {
				own = entries
			} else {
				l.others = append(l.others, "miruvor-"+e.Key)
			}
		case slices.Contains(l.shared, e.Key):
			shared = append(shared, e)
		case l.flags.Lookup(e.Key) != nil:
			errs = append(errs, fmt.Errorf("%s: the daemons do not share the key %q: indent it under \"%s:\"", e.Where(), e.Key, l.section))
		default:
			errs = append(errs, fmt.Errorf("%s: unknown key %q outside the sections (%s): %s", e.Where(), e.Key, strings.Join(sections, ", "), l.suggest(e.Key)))
		}
	}
	for _, e := range slices.Concat(own, shared) {
		errs = append(errs, l.apply(e))
	}
	return errors.Join(errs...)
}

// OtherDaemons returns the names of the other daemons that have a section in the configuration file.
func (l *Loader) OtherDaemons() []string { return l.others }

func (l *Loader) apply(e input.Entry) error {
	f := l.flags.Lookup(e.Key)
	if !slices.Contains(l.keys(), f) {
		return fmt.Errorf("%s: unknown key %q for miruvor-%s: %s", e.Where(), e.Key, l.section, l.suggest(e.Key))
	}
	values, err := arguments(f, e)
	if err != nil {
		return err
	}
	if !f.Changed {
		return l.set(f, e.Where(), values...)
	}
	if source := l.sources[f.Name]; !strings.HasPrefix(source, l.file+":") {
		l.ignored = append(l.ignored, fmt.Sprintf("%s overrides %s of %s", source, e.Key, e.Where()))
	}
	return l.checkUnitDir(f, e.Where(), strings.Join(values, ","))
}

// arguments converts an entry of the configuration file to command-line values for the flag f.
//   - If the flag can be repeated, the entry may be a YAML list.
//   - If the flag takes name=value pairs, the entry may be a list or a mapping. Such a flag is recognized by the "="
//     in the placeholder of its help text.
func arguments(f *pflag.Flag, e input.Entry) (values []string, err error) {
	placeholder, _ := pflag.UnquoteUsage(f)
	pairs := strings.Contains(placeholder, "=")
	_, list := f.Value.(pflag.SliceValue)

	items := []input.Entry{e}
	switch {
	case pairs && e.IsMapping():
		if items, err = e.Entries(e.Key); err != nil {
			return nil, err
		}
	case pairs || list:
		items = e.Items()
	}
	for _, item := range items {
		text, err := item.Text()
		if err != nil {
			return nil, err
		}
		if e.IsMapping() {
			text = item.Key + "=" + text
		}
		values = append(values, text)
	}
	if f.Value.Type() == "string" {
		values = []string{strings.Join(values, ",")}
	}
	return values, nil
}
