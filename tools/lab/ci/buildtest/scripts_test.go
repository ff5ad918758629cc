// Package buildtest runs the build scripts against imitations of other systems.
// It imports no other package of the module, and installs nothing.
package buildtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestDepsAcceptsTheSupportedVersionsOfRocksDB(t *testing.T) {
	versions := map[string]bool{"6.11.4": false, "7.7.8": false, "7.8.3": true, "7.10.2": true, "9.10.0": true, "11.8.1": true, "12.0.0": false}
	for version, supported := range versions {
		prefix := t.TempDir()
		imitateRocksDB(t, prefix, version)
		out, err := run("ROCKSDB="+prefix, "deps")
		if (err == nil) != supported || (!supported && !strings.Contains(out, "found RocksDB "+version)) {
			t.Errorf("%s: %v: %s", version, err, out)
		}
	}
}

func TestAnEmptyPrefixDoesNotFallBackToTheSystem(t *testing.T) {
	if out, err := run("ROCKSDB="+t.TempDir(), "with-rocksdb", "true"); err == nil || !strings.Contains(out, "no headers") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestAnUpgradeOfRocksDBChangesWhatGoCachesBy(t *testing.T) {
	prefix := filepath.Join(t.TempDir(), "two words")
	seen := map[string]bool{}
	for _, version := range []string{"9.10.0", "9.11.0"} {
		imitateRocksDB(t, prefix, version)
		for _, variable := range []string{"GOFLAGS", "CXX"} {
			out, err := run("ROCKSDB="+prefix, "with-rocksdb", "go", "env", variable)
			if err != nil || seen[out] {
				t.Errorf("%s with %s: %v: %s", variable, version, err, out)
			}
			seen[out] = true
		}
	}
}

func TestDistWarnsOfVersionsThatNoReleaseHas(t *testing.T) {
	for _, c := range []struct{ goVersion, rocksDB, want string }{
		{"go1.27.10", "11.8.1", ""},
		{"go1.27.11", "11.8.1", ""},
		{"go1.27.8", "11.8.1", "go1.27.8, with known vulnerabilities"},
		{"go1.28.0", "11.8.1", "tested with go1.27"},
		{"go1.27.10", "7.8.3", "RocksDB 7.8.3"},
	} {
		dir := t.TempDir()
		imitateRocksDB(t, dir, c.rocksDB)
		t.Setenv("ROCKSDB", dir)
		write(t, filepath.Join(dir, "go"), "#!/bin/sh\necho "+c.goVersion)
		out, err := run("PATH="+dir+":"+os.Getenv("PATH"), "dist-warnings", "1.27.10", "11.8.1")
		if err != nil || !strings.Contains(out, c.want) || (c.want == "" && out != "") {
			t.Errorf("%+v: %v: %s", c, err, out)
		}
	}
}

func TestEachPackageManagerGetsItsOwnNames(t *testing.T) {
	for manager, want := range map[string]string{
		"apt-get": "g++ librocksdb-dev liblz4-dev libzstd-dev zlib1g-dev",
		"dnf":     "gcc-c++ rocksdb-devel lz4-devel libzstd-devel zlib-devel",
		"zypper":  "gcc-c++ rocksdb-devel liblz4-devel libzstd-devel zlib-devel",
		"pacman":  "gcc rocksdb lz4 zstd zlib",
		"unknown": "install what Debian calls g++ librocksdb-dev liblz4-dev libzstd-dev zlib1g-dev",
	} {
		path := t.TempDir()
		write(t, filepath.Join(path, "id"), "#!/bin/sh\necho 0\n")
		write(t, filepath.Join(path, manager), "#!/bin/sh\necho \"$@\"\n")
		out, err := run("PATH="+path, "system-packages", "g++", "librocksdb-dev", "liblz4-dev", "libzstd-dev", "zlib1g-dev")
		if (err != nil) != (manager == "unknown") || !strings.HasSuffix(out, want+"\n") {
			t.Errorf("%s: %v: %s", manager, err, out)
		}
	}
}

func TestLinkCheckRefusesAProgramWhoseCallsTheLinkerRewrote(t *testing.T) {
	if _, err := exec.LookPath("g++"); err != nil || runtime.GOARCH != "amd64" {
		t.Skip("needs g++ on x86-64")
	}
	program := filepath.Join(t.TempDir(), "program")
	write(t, program+".s", ".globl _start\n_start: call *_start@GOTPCREL(%rip)\n")
	for flag, refused := range map[string]bool{"-Wl,--relax": true, "-Wl,--no-relax": false} {
		if out, err := exec.Command("g++", "-static", "-nostdlib", flag, "-o", program, program+".s").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if out, err := run("LC_ALL=C", "link-check", program); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %v: %s", flag, err, refused, out)
		}
	}
}

func imitateRocksDB(t *testing.T, prefix, version string) {
	if _, err := exec.LookPath("g++"); err != nil {
		t.Skip("needs g++: run make deps")
	}
	v := strings.Split(version, ".")
	write(t, filepath.Join(prefix, "include/rocksdb/version.h"),
		"#define ROCKSDB_MAJOR "+v[0]+"\n#define ROCKSDB_MINOR "+v[1]+"\n#define ROCKSDB_PATCH "+v[2]+"\n")
	for _, name := range []string{"rocksdb", "snappy", "lz4", "zstd", "z"} {
		write(t, filepath.Join(prefix, "lib64", "lib"+name+".a"), "!<arch>\n")
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

func run(variable, script string, args ...string) (string, error) {
	const scripts = "../../../../scripts"
	// A cached result of go test depends only on the files that the test process looked at.
	if _, err := os.ReadDir(scripts); err != nil {
		return "", err
	}
	cmd := exec.Command(filepath.Join(scripts, script), args...)
	cmd.Env = append(os.Environ(), "CXX=g++", variable)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
