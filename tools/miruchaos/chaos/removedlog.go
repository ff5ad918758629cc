package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// logVanishes deletes the Raft log directory of a running store. The store must notice that and rewrite the log. The
// test then crashes and restarts the store, which must find no log file missing.
func logVanishes(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, _ := oneOf(r, c.stores)
	said := "removed the log directory under " + victim.name
	logged := victim.logFromNow()
	workers, err := removeLogAtOnce(victim.logDir)
	if err != nil {
		return said, err
	}
	if err := awaitLines(ctx, logged, `msg="the Raft log is complete again"`, workers); err != nil {
		return said, err
	}
	logged = victim.logFromNow()
	if err := victim.restart(); err != nil {
		return said, err
	}
	if err := awaitLines(ctx, logged, "msg=serving", 1); err != nil {
		return said, err
	}
	if line := missedFile.FindString(logged()); line != "" {
		return said, Found{"the store has not written all of its log again: " + line}
	}
	return said, nil
}

// missedFile matches the log line of a replica that rejoins with a new ID because a file of its Raft log is missing.
var missedFile = regexp.MustCompile(`msg="log lost.*(it is missing|no file holds it).*`)

// removeLogAtOnce removes a log directory, and returns the number of workers that had files in it.
// It moves the directory first, because the store could add a file during the removal.
func removeLogAtOnce(dir string) (workers int, err error) {
	moved := dir + ".removed"
	if err := os.Rename(dir, moved); err != nil {
		return 0, err
	}
	paths, err := filepath.Glob(filepath.Join(moved, "*-*-*.segment"))
	if err != nil {
		return 0, err
	}
	sequences := map[string]bool{}
	for _, path := range paths {
		sequences[strings.Split(filepath.Base(path), "-")[1]] = true
	}
	return len(sequences), os.RemoveAll(moved)
}

// logFromNow returns a function that reads what the process has logged since this call.
func (p *process) logFromNow() func() string {
	before, _ := os.ReadFile(p.spec.Log) // a log that cannot be read has no lines
	return func() string {
		text, _ := os.ReadFile(p.spec.Log)
		return string(text[min(len(before), len(text)):])
	}
}

// awaitLines waits until the given text appears at least "want" times in a store's log. The callback returns the
// log's current contents.
func awaitLines(ctx context.Context, logged func() string, words string, want int) error {
	return launch.Await(ctx, mendTakes, func(context.Context) error {
		if got := strings.Count(logged(), words); got < want {
			return Found{fmt.Sprintf("the store has logged %s only %d of %d times", words, got, want)}
		}
		return nil
	})
}
