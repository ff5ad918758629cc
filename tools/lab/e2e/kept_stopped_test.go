package e2e

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The directory has the database of before the writes, so they are only in the Raft log.
func TestEndToEndAStoppedStoreIsReadWithTheTailOfItsLog(t *testing.T) {
	for _, log := range []string{"memory", "disk"} {
		t.Run(log, func(t *testing.T) {
			t.Parallel()
			c := console{planCluster(t, 1, 2, fewReplicas), t.TempDir()}
			c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log="+log, "--wal-sync=never")
			s, stopped := c.stores[0], filepath.Join(c.dir, "stopped")
			if log == "disk" {
				s.logBesideData()
			}
			c.begin()
			c.run("namespace create shop", "kv put deleted v", "kv put cart apple --namespace shop")
			c.expect("kept backup --data-dir "+s.dataDir+" @refused", 3, "the store is running")
			s.stop()
			s.start() // writes table files
			c.awaitReadable("deleted")
			c.awaitHealthy()
			c.run("kv put synced v")
			if err := os.CopyFS(stopped, os.DirFS(s.dataDir)); err != nil {
				t.Fatal(err)
			}
			c.run("kv del deleted")
			c.loadNumbered(50)
			c.writeCollections("first")
			written := c.allValues()
			killAll(s, c.pd, c.router)

			from := "--data-dir " + stopped
			c.expect("kept backup "+from+" --raft-log-dir @nowhere @lacking", 7, "give --raft-log-dir")
			if log == "memory" {
				from += " --raft-log-dir " + s.logDir
			} else if err := os.RemoveAll(stopped + "/raft"); err != nil || os.CopyFS(stopped+"/raft", os.DirFS(s.dataDir+"/raft")) != nil {
				t.Fatal("cannot copy the log")
			}
			before := stateOfFiles(t, stopped, s.dataDir)
			c.expect("kept ls -o json "+from, 0, `"name": "shard-2.`)
			c.expect("kept backup "+from+" @all", 0, "from 2 replicas of store 1")
			name := strings.Fields(strings.Split(c.ctl(c.words("kept ls "+from)...), "\n")[1])[1]
			c.expect("kept backup "+from+" "+name+" @one", 0, "from 1 replica of store 1")
			c.expect("kept backup "+from+" shard-9.9 @none", 1, `holds no copy "shard-9.9"`)
			c.expect("kept ls --data-dir @all", 1, "is not a store's data directory")
			if !maps.Equal(before, stateOfFiles(t, stopped, s.dataDir)) {
				t.Error("reading has changed the directory")
			}

			fresh := console{startCluster(t, 1, 1, fewReplicas), c.dir}
			fresh.run("backup restore @all --allow-incomplete")
			fresh.expect("kv get cart --namespace shop", 0, "apple")
			if restored := fresh.allValues(); restored != written {
				t.Errorf("restored:\n%s\nwritten:\n%s", restored, written)
			}
		})
	}
}

// stateOfFiles maps all that is below the directories to its time of change and its checksum.
func stateOfFiles(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	state := map[string]string{}
	for _, dir := range dirs {
		err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			var data []byte
			if err == nil && !info.IsDir() {
				data, err = os.ReadFile(path)
			}
			if err == nil {
				state[path] = fmt.Sprint(info.ModTime(), sha256.Sum256(data))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return state
}
