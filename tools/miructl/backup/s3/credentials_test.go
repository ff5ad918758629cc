package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// acceptOnly is an S3 server to which all other keys have expired.
func acceptOnly(t *testing.T, id string) string {
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential="+id+"/") {
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
		}
	})
}

func TestAProfileAssumesItsRole(t *testing.T) {
	withProfile(t, "role_arn = arn:aws:iam::123456789012:role/backups\nsource_profile = user\n[profile user]\n"+someKeys)
	t.Setenv("AWS_ENDPOINT_URL_STS", serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>of-role</AccessKeyId><SecretAccessKey>s</SecretAccessKey>",
			"<SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>")
	}))
	p, err := Open("s3://bucket/b", Options{Endpoint: acceptOnly(t, "of-role"), Region: "here"})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.WriteFile(t.Context(), "f", nil); err != nil {
		t.Error(err)
	}
}

func TestKeysAreFoundInAProfileThatAmazonsLibraryRejects(t *testing.T) {
	printed := filepath.Join(t.TempDir(), "printed")
	os.WriteFile(printed, []byte(`{"AccessKeyId": "id", "SecretAccessKey": "s"}`), 0o600)
	const keys = "[default]\n" + someKeys
	for name, c := range map[string]struct {
		config, credentials string
		found               bool
	}{
		"a retry mode of the CLI":     {"retry_mode = legacy", keys, true},
		"a byte order mark":           {"", "\ufeff" + keys, true},
		"a source without a role":     {"source_profile = default", keys, true},
		"a process without a version": {"credential_process = cat " + printed, "", true},
		"a role must not be ignored":  {"retry_mode = legacy\nrole_arn = arn:aws:iam::1:role/r\nsource_profile = default", keys, false},
		"nor one beside the keys":     {"retry_mode = legacy", keys + "\nrole_arn = arn:aws:iam::1:role/r", false},
	} {
		withProfile(t, c.config)
		os.WriteFile(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), []byte(c.credentials), 0o600)
		p, err := Open("s3://bucket/b", Options{Endpoint: acceptOnly(t, "id"), Region: "here"})
		if err == nil {
			err = p.WriteFile(t.Context(), "f", nil)
		}
		if (err == nil) != c.found {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAProcessIsRunAgainOnlyOnceItsKeysAreRefused(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "with a space")
	issue := func(id string) {
		os.WriteFile(keys, fmt.Appendf(nil, `{"Version": 1, "AccessKeyId": %q, "SecretAccessKey": "s"}`, id), 0o600)
	}
	issue("old")
	withProfile(t, "credential_process = cat '"+keys+"' -u")
	p, err := Open("s3://bucket/b", Options{Endpoint: acceptOnly(t, "new"), Region: "here"})
	if err != nil {
		t.Fatal(err)
	}
	issue("new")
	if err := p.WriteFile(t.Context(), "f", nil); err != nil {
		t.Fatal(err)
	}
	issue("unasked")
	if err := p.WriteFile(t.Context(), "f", nil); err != nil {
		t.Error(err)
	}
}

func TestOldKeysAreUsedUntilTheyExpire(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		began, fetches, warnings := time.Now(), 0, 0
		var failure error
		keys := credentials.New(newRenewer(func(context.Context) (credentials.Value, error) {
			fetches++
			return credentials.Value{AccessKeyID: time.Since(began).String(), Expiration: time.Now().Add(time.Hour)}, failure
		}, func(string, ...any) { warnings++ }))
		expect := func(at time.Duration, id string, wantFetches int) {
			t.Helper()
			time.Sleep(time.Until(began.Add(at))) // in simulated time
			if got, err := keys.GetWithContext(nil); got.AccessKeyID != id || (err != nil) != (id == "") || fetches != wantFetches {
				t.Errorf("after %v: the key %q after %d fetches, %v", at, got.AccessKeyID, fetches, err)
			}
		}
		expect(0, "0s", 1)
		failure = errors.New("down")
		expect(47*time.Minute, "0s", 1)
		expect(49*time.Minute, "0s", 2)
		expect(49*time.Minute+time.Second, "0s", 2)
		expect(59*time.Minute, "0s", 3)
		expect(61*time.Minute, "", 4)
		failure = nil
		expect(62*time.Minute, "1h2m0s", 5)
		if warnings != 2 {
			t.Errorf("%d warnings", warnings)
		}
	})
}
