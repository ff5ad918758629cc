package launch

import (
	"fmt"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"
)

// WriteRouterConfig writes a router's command-line flags to a YAML configuration file. The file's path can then be
// used as Store.RouterConfig. Each flag must be one word, --name=value or --name. If a flag is repeated, its last
// value counts.
func WriteRouterConfig(path string, args []string) error {
	section := map[string]string{}
	for _, arg := range args {
		flag, isFlag := strings.CutPrefix(arg, "--")
		if !isFlag {
			return fmt.Errorf("%q is not a flag of the router: write --name=value", arg)
		}
		name, value, hasValue := strings.Cut(flag, "=")
		if !hasValue {
			value = "true"
		}
		section[name] = value
	}
	text, err := yaml.Marshal(map[string]any{"router": section})
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
