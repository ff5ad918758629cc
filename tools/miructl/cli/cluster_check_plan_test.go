package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

func TestTheCheckTakesThePlanAndTheKeyFromTheDirectory(t *testing.T) {
	dir, none := bundle.Dir(t.TempDir()), &identityFlag{}
	if _, err := findBackupPlan(dir, true, none); !strings.Contains(fmt.Sprint(err), "--dir must") {
		t.Errorf("a named directory without a plan: %v", err)
	}
	if plan, err := findBackupPlan(dir, false, none); err != nil || plan.Err != nil || plan.KeyFile != "" {
		t.Errorf("a default directory without a plan: %+v, %v", plan, err)
	}
	o := bundle.Options{Backup: &bundle.Backup{Location: "s3://bucket/prod/", S3: &bundle.S3{Endpoint: "http://127.0.0.1:1"}}}
	if _, err := dir.Init([]string{"a", "b", "c"}, o); err != nil {
		t.Fatal(err)
	}
	if plan, err := findBackupPlan(dir, false, none); err != nil || plan.Location != "s3://bucket/prod" || !slices.Contains(plan.SecretKeys, plan.Recipient) {
		t.Errorf("a new directory: %+v, %v", plan, err)
	}
	moved := &identityFlag{files: fileList{t.TempDir() + "/key"}}
	os.Rename(dir.BackupKey(), moved.files[0])
	if plan, _ := findBackupPlan(dir, false, none); !strings.Contains(fmt.Sprint(plan.Err), "backup.key is missing") {
		t.Errorf("without the key: %+v", plan)
	}
	if plan, err := findBackupPlan(dir, true, moved); err != nil || !slices.Contains(plan.SecretKeys, plan.Recipient) {
		t.Errorf("with the key elsewhere: %+v, %v", plan, err)
	}
}
