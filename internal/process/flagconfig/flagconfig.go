// Package flagconfig sets a daemon's flags from the environment and from a YAML file.
//
// All names derive from the flags. For example, the router's flag --max-scans can be set by the variable
// MIRUVOR_ROUTER_MAX_SCANS, or by the key "max-scans" in the file's section "router" (file.go). For a flag that all
// daemons share, the daemon's name may be left out.
//
// The command line overrides the environment, which overrides the file. Values from different sources are never
// merged. print.go prints the resulting configuration, and settings.go selects the part that peers should share.
package flagconfig

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/internal/text/spelling"
)

// Prefix starts the name of each environment variable that sets a flag.
const Prefix = "MIRUVOR_"

const commandLine = "the command line"

var (
	sections = []string{"pd", "kvnode", "router"}
	// actions are the flags that make the program print something and exit. They cannot be set by the environment or
	// the configuration file.
	actions = []string{"help", "version", "print-config"}
	// serviceLink matches environment variables that Kubernetes sets for a service, such as MIRUVOR_PD_SERVICE_HOST.
	// They look like settings of a daemon, but must not cause a warning about an unknown flag.
	serviceLink = regexp.MustCompile(`_(SERVICE|PORT)(_|$)`)
	flagName    = regexp.MustCompile(`--([a-z][a-z0-9-]*)`)
)

// Loader fills the flags of one daemon.
type Loader struct {
	section string
	flags   *pflag.FlagSet
	shared  []string
	file    string
	// sources says, for each flag that was set, where its value came from.
	sources map[string]string
	// ignored holds an explanation for each environment variable or file key that has no effect.
	ignored []string
	// doubts holds warnings about flag values that may not mean what the user intended.
	doubts []doubt
	others []string
	// unitDir is the data directory that systemd provides. It is empty unless the daemon runs as a systemd unit.
	unitDir string
	// host is the Loader of the process's main daemon, if this daemon runs embedded in that process. Otherwise it is
	// nil. The flags named in "inherited" default to the main daemon's values.
	host      *Loader
	inherited []string
}

type doubt struct{ flag, warning string }

// Error is a mistake in the configuration.
type Error struct{ error }

// New returns a Loader, and adds the flag --config. Call New after defining the flags that all daemons share, and
// before defining the daemon's own flags. The Loader tells the two kinds apart by that order.
func New(section string, flags *pflag.FlagSet) *Loader {
	l := &Loader{section: section, flags: flags, sources: map[string]string{}}
	flags.StringVar(&l.file, "config", "", fmt.Sprintf("YAML `file` with flags as keys, in the section %s; $%s and the command line override it",
		section, variable(section+"-<flag>")))
	flags.VisitAll(func(f *pflag.Flag) { l.shared = append(l.shared, f.Name) })
	return l
}

// Embed prepares the Loader of a daemon that runs inside another daemon, its host. Such a daemon has no command line,
// so Embed supplies the path of its configuration file. The flags named in the last argument default to the host's
// values. Call Embed before Load.
func (l *Loader) Embed(file string, host *Loader, inherited []string) {
	l.file, l.host, l.inherited = file, host, inherited
	// Mark --config as set, so that no environment variable can select another file.
	l.flags.Lookup("config").Changed = true
}

// Load reads the environment and the configuration file, and sets the flags that the command line left out. It marks
// each flag that it sets as Changed. The argument has the form of os.Environ.
func (l *Loader) Load(environ []string) error {
	l.flags.Visit(func(f *pflag.Flag) { l.sources[f.Name] = commandLine })
	if err := errors.Join(l.loadEnvironment(environ), l.loadFile(), l.inherit()); err != nil {
		return &Error{err}
	}
	l.flags.Visit(func(f *pflag.Flag) {
		if !input.IsPath(f) {
			input.WarnOfPlaceholder(redact(f, f.Value.String()), func(warning string) { l.Warn(f.Name, warning) })
		}
	})
	return nil
}

// Locate tells the user where an invalid setting came from. It looks for a flag's name in each line of the error
// message. If a file or an environment variable has set that flag, Locate puts this source in front of the line. The
// result is an *Error.
func (l *Loader) Locate(err error) error {
	if err == nil {
		return nil
	}
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		for _, name := range flagName.FindAllStringSubmatch(line, -1) {
			if source := l.sources[name[1]]; source != "" && source != commandLine {
				lines[i] = source + ": " + line
				break
			}
		}
	}
	return &Error{errors.New(strings.Join(lines, "\n"))}
}

// Warn saves a warning about a flag's value, which the Log method prints later. The warning cannot be logged at once,
// because no logger exists until all flags are read.
func (l *Loader) Warn(flag, warning string) { l.doubts = append(l.doubts, doubt{flag, warning}) }

// Log logs which file and environment variables the configuration came from. It also warns about ignored settings and
// doubtful values.
func (l *Loader) Log(log *slog.Logger) {
	variables := slices.DeleteFunc(slices.Sorted(maps.Values(l.sources)), func(s string) bool { return s[0] != '$' })
	if l.file != "" || len(variables) > 0 {
		log.Info("configuration loaded", "file", l.file, "variables", variables)
	}
	for _, cause := range l.ignored {
		log.Warn("ignoring a setting", "cause", cause)
	}
	for _, d := range l.doubts {
		log.Warn("check a setting", "key", d.flag, "from", l.sources[d.flag], "cause", d.warning)
	}
}

func (l *Loader) loadEnvironment(environ []string) error {
	values := map[string]string{}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if value = strings.TrimSpace(value); value != "" {
			values[name] = value
		}
	}
	l.unitDir = values["STATE_DIRECTORY"]
	var errs []error
	for _, f := range append(l.keys(), l.flags.Lookup("config")) {
		names := []string{variable(l.section + "-" + f.Name)}
		if slices.Contains(l.shared, f.Name) {
			names = append(names, variable(f.Name))
		}
		for _, name := range names {
			if value, ok := values[name]; ok && !f.Changed {
				errs = append(errs, l.set(f, "$"+name, unquote(value)))
			} else if ok {
				errs = append(errs, l.checkUnitDir(f, "$"+name, unquote(value)))
			}
			delete(values, name)
		}
	}
	// Warn about each environment variable that has this daemon's prefix but matches no flag. This is not an error,
	// because the variable may be meant for another program.
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if rest, ok := strings.CutPrefix(name, variable(l.section+"-")); ok && !serviceLink.MatchString(name) {
			l.ignored = append(l.ignored, fmt.Sprintf("$%s names no flag: %s", name, l.suggest(rest)))
		}
	}
	return errors.Join(errs...)
}

func (l *Loader) inherit() error {
	var errs []error
	for _, name := range l.inherited {
		if l.flags.Changed(name) || !l.host.flags.Changed(name) {
			continue
		}
		from := l.host.flags.Lookup(name).Value
		values := []string{from.String()}
		if list, ok := from.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		errs = append(errs, l.set(l.flags.Lookup(name), l.host.sources[name], values...))
	}
	return errors.Join(errs...)
}

func variable(name string) string {
	return Prefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// unquote removes the quotes that docker --env-file leaves around a value.
func unquote(s string) string {
	if len(s) > 1 && (s[0] == '"' || s[0] == '\'') && strings.IndexByte(s[1:], s[0]) == len(s)-2 {
		return s[1 : len(s)-1]
	}
	return s
}

// keys returns the flags that a file can set.
func (l *Loader) keys() (keys []*pflag.Flag) {
	l.flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != "config" && !slices.Contains(actions, f.Name) {
			keys = append(keys, f)
		}
	})
	return keys
}

// set sets a flag as if it had appeared on the command line once for each value.
func (l *Loader) set(f *pflag.Flag, source string, values ...string) error {
	for _, value := range values {
		if f.Value.Type() == "bool" {
			switch strings.ToLower(value) {
			case "yes", "on":
				value = "true"
			case "no", "off":
				value = "false"
			}
		}
		if err := l.flags.Set(f.Name, value); err != nil {
			return fmt.Errorf("%s: %s is %q: %s", source, f.Name, redact(f, value), remedy(f, err))
		}
		l.sources[f.Name] = source
	}
	return nil
}

func remedy(f *pflag.Flag, err error) string {
	switch f.Value.Type() {
	case "bool":
		return "write true or false"
	case "duration":
		return "write a number with a unit, such as 500ms or 10s"
	}
	return redact(f, errors.Unwrap(err).Error())
}

// suggest returns a hint for a misspelled flag name. The hint names the most similar flag, or points to --help if
// none is similar.
func (l *Loader) suggest(name string) string {
	name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
	best, least := fmt.Sprintf("miruvor-%s --help lists the flags", l.section), 3
	for _, f := range l.keys() {
		if d := spelling.Distance(name, f.Name); d < least {
			best, least = fmt.Sprintf("did you mean %s?", f.Name), d
		}
	}
	return best
}
