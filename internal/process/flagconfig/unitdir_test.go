package flagconfig_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
)

func TestAUnitDoesNotBeginInAnotherDirectoryThanTheConfiguredOne(t *testing.T) {
	for name, c := range map[string]struct {
		file, environ, content string
		refused                bool
	}{
		"in the file":     {"kvnode: {data-dir: /data}", "STATE_DIRECTORY=unit", "", true},
		"in a variable":   {"kvnode:", "STATE_DIRECTORY=unit MIRUVOR_KVNODE_DATA_DIR=/data", "", true},
		"on a new disk":   {"kvnode: {data-dir: /data}", "STATE_DIRECTORY=unit", "lost+found", true},
		"with data":       {"kvnode: {data-dir: /data}", "STATE_DIRECTORY=unit", "db", false},
		"the same":        {"kvnode: {data-dir: unit/}", "STATE_DIRECTORY=unit", "", false},
		"an edited unit":  {"kvnode: {data-dir: /data}", "STATE_DIRECTORY=other", "", false},
		"without systemd": {"kvnode: {data-dir: /data}", "", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			f := pflag.NewFlagSet("", pflag.ContinueOnError)
			l := flagconfig.New("kvnode", f)
			f.String("data-dir", "", "")
			err := errors.Join(os.MkdirAll(filepath.Join("unit", c.content), 0o700), os.WriteFile("m.yaml", []byte(c.file), 0o600),
				f.Parse([]string{"--config=m.yaml", "--data-dir=unit"}))
			if err != nil {
				t.Fatal(err)
			}
			err = l.Load(strings.Fields(c.environ))
			if (err != nil) != c.refused || (c.refused && !strings.Contains(err.Error(), "keeps the data in unit: mount the disk there")) {
				t.Errorf("got %v, want a refusal: %v", err, c.refused)
			}
		})
	}
}
