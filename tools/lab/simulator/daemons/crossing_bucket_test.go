package daemons

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	bucketAddr = "127.0.2.1:9000"
	bucketName = "backups"
	// manifestName is the file that completes a single backup or a base.
	manifestName = "manifest.json"
)

var deltaManifest = regexp.MustCompile(`/delta-\d+\.json$`)

// bucket is an S3 server on the simulated network. The first part of a key names a backup's location. It is safe for
// concurrent use.
type bucket struct {
	mu      sync.Mutex
	objects map[string]object
	// spoiled has the locations in which the test has harmed a single backup that was complete.
	spoiled map[string]bool
	fault   interceptor
}

type object struct {
	data   []byte
	stored time.Time
}

// interceptor sees each request before the bucket, and reports whether it has answered it. It may run concurrently.
type interceptor func(w http.ResponseWriter, r request) (answered bool)

// request has an empty key if it asks for a listing.
type request struct {
	method, key string
	body        []byte
}

// isolateFromAWS hides this machine's AWS configuration, and leads miructl to the simulated bucket.
func isolateFromAWS(t *testing.T) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for name, value := range map[string]string{
		"CONFIG_FILE": os.DevNull, "SHARED_CREDENTIALS_FILE": os.DevNull, "EC2_METADATA_DISABLED": "true",
		"ACCESS_KEY_ID": "id", "SECRET_ACCESS_KEY": "secret", "REGION": "here", "ENDPOINT_URL": "http://" + bucketAddr,
	} {
		t.Setenv("AWS_"+name, value)
	}
}

func startBucket(t *testing.T, site *Site) *bucket {
	b := &bucket{objects: map[string]object{}, spoiled: map[string]bool{}}
	listener, err := site.network.attach(t.Context(), nil).listen(bucketAddr)
	if err != nil {
		t.Fatal(err)
	}
	go http.Serve(listener, b)
	return b
}

func urlOf(location string) string { return "s3://" + bucketName + "/" + location }

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/"+bucketName), "/")
	b.mu.Lock()
	fault := b.fault
	b.mu.Unlock()
	if fault != nil && fault(w, request{r.Method, key, body}) {
		return
	}
	switch found, exists := b.get(key); {
	case r.Method == http.MethodPut:
		b.put(key, body)
		acknowledge(w)
	case r.Method == http.MethodDelete:
		b.mu.Lock()
		delete(b.objects, key)
		b.mu.Unlock()
		acknowledge(w)
		w.WriteHeader(http.StatusNoContent)
	case key == "":
		b.list(w, r.FormValue("prefix"), r.FormValue("start-after"))
	case exists:
		acknowledge(w)
		http.ServeContent(w, r, "", found.stored, bytes.NewReader(found.data))
	default:
		answerNoSuchKey(w)
	}
}

// acknowledge sets the headers that tell an answer of S3 from a proxy's.
func acknowledge(w http.ResponseWriter) {
	w.Header().Set("ETag", `"0"`)
	w.Header().Set("X-Amz-Request-Id", "0")
}

func answerNoSuchKey(w http.ResponseWriter) {
	acknowledge(w)
	w.WriteHeader(http.StatusNotFound)
	fmt.Fprint(w, xml.Header, "<Error><Code>NoSuchKey</Code><Message>The specified key does not exist.</Message></Error>")
}

// list answers with one page. No key needs escaping.
func (b *bucket) list(w http.ResponseWriter, prefix, after string) {
	var files, directories []string
	for _, key := range b.keys(prefix) {
		found, exists := b.get(key)
		switch directory, _, nested := strings.Cut(key[len(prefix):], "/"); {
		case !exists || key <= after:
		case nested:
			directories = append(directories, "<CommonPrefixes><Prefix>"+prefix+directory+"/</Prefix></CommonPrefixes>")
		default:
			files = append(files, fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(found.data)))
		}
	}
	entries := slices.Concat(files, slices.Compact(directories))
	acknowledge(w)
	fmt.Fprintf(w, "%s<ListBucketResult><Name>%s</Name><Prefix>%s</Prefix><KeyCount>%d</KeyCount><IsTruncated>false</IsTruncated>%s</ListBucketResult>",
		xml.Header, bucketName, prefix, len(entries), strings.Join(entries, ""))
}

// intercept installs a fault until the returned function is called.
func (b *bucket) intercept(fault interceptor) (end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault = fault
	return func() { b.intercept(nil) }
}

func (b *bucket) get(key string) (found object, exists bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	found, exists = b.objects[key]
	return found, exists
}

func (b *bucket) put(key string, data []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[key] = object{data, time.Now()}
}

// lose removes files behind the back of their writer.
func (b *bucket) lose(keys ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, key := range keys {
		if _, complete := b.objects[path.Join(path.Dir(key), manifestName)]; complete {
			b.spoiled[path.Dir(key)] = true
		}
		delete(b.objects, key)
	}
}

func (b *bucket) isSpoiled(location string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.spoiled[location]
}

// keys returns the sorted keys that begin with a prefix.
func (b *bucket) keys(prefix string) []string {
	b.mu.Lock()
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(b.objects)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
	b.mu.Unlock()
	slices.Sort(keys)
	return keys
}

// deltaTimes returns the times of the deltas whose manifests a location has.
func (b *bucket) deltaTimes(location string) (times []time.Time) {
	for _, key := range slices.DeleteFunc(b.keys(location+"/"), func(key string) bool { return !deltaManifest.MatchString(key) }) {
		var manifest struct{ Delta struct{ Time time.Time } }
		if found, _ := b.get(key); json.Unmarshal(found.data, &manifest) == nil {
			times = append(times, manifest.Delta.Time)
		}
	}
	return times
}
