package main

import (
	"strings"
	"testing"
)

func TestAHunkFollowsTheCodeAndIgnoresComments(t *testing.T) {
	hunks, err := parseHunks(`A bug.

diff --git a/a.go b/a.go
--- a/a.go
+++ b/a.go
@@ -70,3 +70,3 @@ func f() {
 write()
 // The reason.
-sync() // Another.
+skip()
`)
	if err != nil || len(hunks) != 1 || hunks[0].file != "a.go" {
		t.Fatalf("%+v, %v", hunks, err)
	}
	for _, c := range []struct{ name, source, want, refusal string }{
		{name: "no comments", source: "write()\nsync()\n", want: "write()\nskip()\n"},
		{
			name:   "other comments and spacing",
			source: "sync()\n\twrite() // a\n\n\t// b\n\tsync() // c\nend()\n",
			want:   "sync()\n\twrite() // a\n\n\t// b\nskip()\nend()\n",
		},
		{name: "other code", source: "write()\nflush()\nsync()\n", refusal: "renew the patch"},
		{name: "only in a comment", source: "write()\n// sync()\n", refusal: "renew the patch"},
		{name: "twice", source: "write()\nsync()\nwrite()\nsync()\n", refusal: "several places"},
	} {
		got, err := hunks[0].apply(c.source)
		if got != c.want || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: got %q, %v", c.name, got, err)
		}
	}
}

func TestAMalformedPatchIsRefused(t *testing.T) {
	for _, patch := range []string{"A bug.\n", "+++ b/a.go\n@@\n\twrite()\n-\tsync()\n"} {
		if hunks, err := parseHunks(patch); err == nil {
			t.Errorf("%q gives %+v", patch, hunks)
		}
	}
}
