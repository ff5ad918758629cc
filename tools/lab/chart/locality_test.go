package chart

import (
	"slices"
	"strings"
	"testing"
)

func TestRoutersAndStoresAreLabelledWithTheirNode(t *testing.T) {
	t.Parallel()
	r := render(t)
	for _, name := range []string{"miruvor-router", "miruvor-store"} {
		_, args := expand(r.sets[name].Spec.Template.Spec.Containers[0], name+"-0", "node-7")
		if !slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--label=host=node-7,zone=") }) {
			t.Errorf("%s runs %v", name, args)
		}
	}
}
