package s3

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
)

// maxDocumentBytes bounds a listing or an error. A page of the longest names has about 3 MiB.
const maxDocumentBytes = 16 << 20

// foreignAnswer is a response that is not from S3, such as the 404 of a proxy that has lost its route, or a maintenance
// page with the status 200. It says nothing about the bucket. It omits the body, which may quote the request's headers.
type foreignAnswer struct{ status int }

func (f foreignAnswer) Error() string {
	return fmt.Sprintf("the answer with HTTP status %d is not from S3", f.status)
}

// answerFilter is a transport that turns each response that is not from S3 into a [foreignAnswer]. The S3 library would
// take any 404 for NoSuchKey, any 403 for AccessDenied, and a web page for an empty listing.
//
// S3's errors are recognized by their bodies. So this package sends no HEAD request.
type answerFilter struct {
	next http.RoundTripper
	// answered is set at the first response from S3.
	answered *atomic.Bool
	// tagsUploads is set once the server has confirmed an upload with an ETag. From then on, a confirmation needs one.
	tagsUploads atomic.Bool
}

func (f *answerFilter) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := f.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusForbidden && request.URL.Query().Has("location") {
		return response, nil // If the server or a proxy withholds the region, the library guesses it, and followRegion corrects that.
	}
	fromS3, err := f.isFromS3(request, response)
	if err == nil && !fromS3 {
		err = foreignAnswer{response.StatusCode}
	}
	if err != nil {
		_ = response.Body.Close() // The first error matters more.
		return nil, err
	}
	f.answered.Store(true)
	return response, nil
}

var (
	// listingRoot excludes ListAllMyBucketsResult, with which a server answers if it ignores the bucket in the host name.
	listingRoot = regexp.MustCompile(`^List(Bucket|Objects)`)
	// documentRoot matches names such as LocationConstraint, and no tag of HTML.
	documentRoot = regexp.MustCompile(`^[A-Z][a-z]+[A-Z]`)
)

// isFromS3 checks that a response has the form in which S3 answers the request.
func (f *answerFilter) isFromS3(request *http.Request, response *http.Response) (bool, error) {
	query, succeeded := request.URL.Query(), response.StatusCode/100 == 2
	if succeeded && request.Method == http.MethodGet && len(query) == 0 {
		return response.Header.Get("Last-Modified") != "" && !strings.HasPrefix(response.Header.Get("Content-Type"), "text/html"), nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxDocumentBytes))
	if err != nil {
		return false, err
	}
	_ = response.Body.Close() // It has been read.
	response.Body = io.NopCloser(bytes.NewReader(body))
	root := rootElement(body)
	switch {
	case root == "Error":
		var failure struct{ Code string }
		if succeeded { // S3 may fail after it has sent the status.
			response.StatusCode = http.StatusInternalServerError
		}
		return xml.Unmarshal(body, &failure) == nil && failure.Code != "", nil
	case !succeeded:
		return false, nil
	case query.Has("list-type"):
		return listingRoot.MatchString(root), nil
	case len(bytes.TrimSpace(body)) > 0:
		return documentRoot.MatchString(root), nil
	case request.Method != http.MethodPut:
		return response.StatusCode == http.StatusNoContent, nil
	case response.Header.Get("ETag") == "":
		return !f.tagsUploads.Load(), nil
	}
	f.tagsUploads.Store(true)
	return true, nil
}

// rootElement returns the name of the first element of an XML document, or "" if it has none.
func rootElement(document []byte) string {
	for tokens := xml.NewDecoder(bytes.NewReader(document)); ; {
		token, err := tokens.Token()
		if err != nil {
			return ""
		}
		if start, found := token.(xml.StartElement); found {
			return start.Name.Local
		}
	}
}
