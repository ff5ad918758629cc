package access

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARouterWithoutTheUsersTakesAnyNameForThatOfANamespace(t *testing.T) {
	p := Compile(&pdpb.AccessPolicy{UsersWithheld: true, Namespaces: []*pdpb.Namespace{{Name: "shop"}}})
	for user, want := range map[string]bool{"ann": true, DefaultUser: false, "": false} {
		if got := p.MayBelongToNamespace(Credentials{User: user, Secret: "secret"}); got != want {
			t.Errorf("user %q: got %v, want %v", user, got, want)
		}
	}
}
