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

	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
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
	sts := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=id/") || r.FormValue("ExternalId") != `a"b` {
			t.Errorf("STS gets %v with %v", r.Form, r.Header)
		}
		fmt.Fprint(w, "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>of-role</AccessKeyId><SecretAccessKey>s</SecretAccessKey>",
			"<SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>")
	})
	// Amazon's library would reject the retry mode, and overlook the profile with quotes.
	withProfile(t, "role_arn = arn:aws:iam::123456789012:role/backups\nsource_profile = the user\nexternal_id = a\"b\nretry_mode = legacy\nservices = s\n"+
		"endpoint_url = "+acceptOnly(t, "none")+"\n[services s]\nsts =\n  endpoint_url = "+sts+"\n[profile \"the user\"]\n"+someKeys)
	t.Setenv("AWS_ENDPOINT_URL_STS", "")
	p, err := Open("s3://bucket/b", Options{Endpoint: acceptOnly(t, "of-role"), Region: "here"})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.WriteFile(t.Context(), "f", nil); err != nil {
		t.Error(err)
	}
}

func TestAProfileUsesItsSingleSignOn(t *testing.T) {
	withProfile(t, "sso_session = work\nsso_account_id = 1\nsso_role_name = backups\nretry_mode = legacy\n"+
		"[sso-session work]\nsso_region = here\nsso_start_url = https://sso.test/start#/")
	t.Setenv("HOME", t.TempDir())
	token, _ := ssocreds.StandardCachedTokenFilepath("work")
	os.MkdirAll(filepath.Dir(token), 0o700)
	os.WriteFile(token, []byte(`{"accessToken": "t", "expiresAt": "2100-01-01T00:00:00Z"}`), 0o600)
	t.Setenv("AWS_ENDPOINT_URL_SSO", serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"roleCredentials": {"accessKeyId": "of-sso", "secretAccessKey": "s", "sessionToken": "t", "expiration": 4102444800000}}`)
	}))
	if keys, err := fetchProfileKeys(t.Context(), ""); keys.AccessKeyID != "of-sso" {
		t.Errorf("the access key is %q: %v", keys.AccessKeyID, err)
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
