package bulk

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestTemporaryFilesAvoidMemoryOrCauseAWarning(t *testing.T) {
	if err := unix.Access("/var/tmp", unix.W_OK); err != nil {
		t.Skipf("needs /var/tmp\n%v", err)
	}
	for variable, want := range map[string]string{"": "/var/tmp", "/dev/shm": "/dev/shm"} {
		t.Setenv("TMPDIR", variable)
		s, err := NewSpool()
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		warned := false
		WarnIfTempDirIsInMemory(func(string, ...any) { warned = true })
		if filepath.Dir(s.file.Name()) != want || (variable != "" && !warned) {
			t.Errorf("with TMPDIR=%s the file is %s; warned: %t", variable, s.file.Name(), warned)
		}
	}
}
