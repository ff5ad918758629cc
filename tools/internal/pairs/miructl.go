package pairs

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var prompt = regexp.MustCompile(`Type "([^"]+)" to go on`)

// miructl runs a miructl command. A command that asks for a confirmation is run again, with the confirmation as its
// input.
func (t *trial) miructl(args ...string) error {
	out, err := t.miructlWith("", args)
	if words := prompt.FindStringSubmatch(out); err != nil && words != nil {
		_, err = t.miructlWith(words[1]+"\n", args)
	}
	return err
}

func (t *trial) miructlWith(input string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(t.ctx, remedyTakes)
	defer cancel()
	var out strings.Builder
	err := t.site.Miructl(ctx, t.withLogin(args, t.drivers), strings.NewReader(input), &out)
	said := fmt.Sprintf("miructl %s: %s", strings.Join(args, " "), strings.TrimSpace(out.String()))
	t.logf("%s", said)
	if err != nil {
		err = fmt.Errorf("%s: %w", said, err)
	}
	return out.String(), err
}

func (t *trial) withLogin(args []string, endpoints []*host) []string {
	return slices.Concat(args, []string{"--endpoints", strings.Join(addrsOf(endpoints), ","), "--token-file", t.tokenFile()})
}
