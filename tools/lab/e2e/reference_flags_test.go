package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/text/input"
)

const flagsIntroduction = `The flags of the three daemons. [Configuration](configuration.md) explains how to set them in the environment or in a YAML file.

A flag of all daemons also has a variable for each daemon, which takes precedence: ` + "`MIRUVOR_ROUTER_LOG_LEVEL`" + ` overrides
` + "`MIRUVOR_LOG_LEVEL`" + `.`

var (
	usageLine    = regexp.MustCompile(`^ +(?:-\w, )?--([\w-]+)(?: (\S+))?  +(\S.*)\n?$`)
	usageDefault = regexp.MustCompile(`^(.*) \(default:? ([^()]*)\)$`)
	// commandLineOnly are the flags without a variable.
	commandLineOnly = []string{"help", "version", "print-config"}
)

func TestReferenceOfFlagsIsCurrent(t *testing.T) {
	page := newReferencePage("Flags", "the daemons' --help", flagsIntroduction)
	bare := daemon.Command(daemon.Daemon{Name: "miruvor-<daemon>", Flags: func(*pflag.FlagSet) {}})
	bare.InitDefaultHelpFlag()
	bare.InitDefaultVersionFlag()
	input.PlainSwitches(bare.Flags())
	page.paragraph("## All daemons")
	page.flags("MIRUVOR_", parseFlags(t, bare.Flags().FlagUsages()))

	for _, name := range []string{"pd", "kvnode", "router"} {
		help := output(t, built(t, "miruvor-"+name), "--help")
		own := slices.DeleteFunc(parseFlags(t, flagLines(help)), func(f flagUsage) bool {
			return bare.Flags().Lookup(f.name) != nil
		})
		slices.SortFunc(own, func(a, b flagUsage) int { return strings.Compare(a.name, b.name) })
		page.paragraph("## miruvor-" + name)
		page.flags("MIRUVOR_"+strings.ToUpper(name)+"_", own)
	}
	page.check(t, "flags.md")
}

// flagUsage is a line of --help. A switch has no argument.
type flagUsage struct{ name, argument, meaning, fallback string }

func parseFlags(t *testing.T, usages string) (flags []flagUsage) {
	for line := range strings.Lines(usages) {
		m := usageLine.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("cannot read this line of --help: %s", line)
		}
		f := flagUsage{name: m[1], argument: m[2], meaning: m[3]}
		// Several defaults make sense only inside their sentence.
		if d := usageDefault.FindStringSubmatch(f.meaning); d != nil && !strings.Contains(d[1], "(default") {
			f.meaning, f.fallback = d[1], strings.Trim(d[2], `"[]`)
		}
		flags = append(flags, f)
	}
	return flags
}

func (p *referencePage) flags(variablePrefix string, flags []flagUsage) {
	p.table("flag", "default", "variable", "meaning")
	for _, f := range flags {
		variable := variablePrefix + strings.ToUpper(strings.ReplaceAll(f.name, "-", "_"))
		if slices.Contains(commandLineOnly, f.name) {
			variable = ""
		} else if f.argument == "" && f.fallback == "" {
			f.fallback = "false"
		}
		usage := strings.TrimSpace("--" + f.name + " " + strings.ToUpper(f.argument))
		p.row(markdownCode(usage), markdownText(f.fallback), markdownCode(variable), markdownText(f.meaning))
	}
}
