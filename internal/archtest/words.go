package archtest

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// replacements maps each banned word to what should be written instead. A word is banned if an engineer of this field
// would not search for it.
var replacements = map[string]string{
	"anew":         "again, or recovered",
	"stand still":  "unresponsive",
	"stands still": "unresponsive",
	"great":        "large",
	"door":         "listener or protocol",
	"doors":        "listeners or protocols",
	"storey":       "layer",
	"heir":         "transferee",
	"let go of":    "release or remove",
	"lets go of":   "releases or removes",
	"call off":     "cancel",
	"called off":   "cancelled",
	"whoever":      "the name of the component",
	"nobody":       "the name of the component",
	"a person":     "an administrator, or action required",
	"visitor":      "connection",
	"bury":         "remove",
	"limbo":        "pending drop",
	"census":       "key scan",
	"cramped":      "over its limit",
	"electorate":   "election",
	"founders":     "initial stores",
}

// serverReplacements lists the words that are banned in pd and kvnode only. Elsewhere these words have their plain
// meaning, or are part of a public name that cannot change.
var serverReplacements = map[string]string{
	"picture":  "cluster snapshot",
	"scene":    "plan context",
	"hosted":   "replica",
	"steering": "scheduler config",
	"founding": "bootstrap",
	"founded":  "bootstrapped",
	"wish":     "admin request",
	"survey":   "scan",
	"patience": "timeout",
	"finding":  "issue",
	"asleep":   "quiesced",
}

var (
	// word matches one word of a text, or one part of an identifier in camel case.
	word = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]`)
	// releasedName matches public names that may keep a banned word, because users' scripts rely on them.
	releasedName = regexp.MustCompile(`--doors|"doors"|"needs a person"|NobodyRetries|nobody: change the request|writes: nobody blindly`)
	// storedName matches the names in pd's protos and etcd keys, which are exempt from the bans in
	// serverReplacements.
	storedName = regexp.MustCompile(`pdpb\.\w+|root \+ "\w+"`)
	textFiles  = []string{".go", ".proto", ".md", ".yml", ".yaml", ".service", ".env"}
)

// Words searches the project's code and documents for banned words. The map "replacements" lists those words.
func Words(root fs.FS) ([]Violation, error) {
	var found []Violation
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && (entry.Name()[0] == '.' || entry.Name() == "testdata" || entry.Name() == "node_modules" || name == "dist"):
			return fs.SkipDir
		case entry.IsDir(), !slices.Contains(textFiles, path.Ext(name)), strings.HasSuffix(name, ".pb.go"), strings.HasPrefix(name, "internal/archtest/words"):
			return nil
		}
		text, err := fs.ReadFile(root, name)
		found = append(found, findWords(name, releasedName.ReplaceAllString(string(text), ""), replacements)...)
		if within(name, "pd") || within(name, "kvnode") {
			found = append(found, findWords(name, storedName.ReplaceAllString(string(text), ""), serverReplacements)...)
		}
		return err
	})
	return found, err
}

func findWords(name, text string, replacements map[string]string) []Violation {
	var found []Violation
	for i, line := range strings.Split(text, "\n") {
		words := " " + strings.ToLower(strings.Join(word.FindAllString(line, -1), " ")) + " "
		for old, better := range replacements {
			if strings.Contains(words, " "+old+" ") {
				found = append(found, Violation{fmt.Sprintf("%s:%d", name, i+1), fmt.Sprintf("says %q: write %s", old, better)})
			}
		}
	}
	return found
}
