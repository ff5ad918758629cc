package daemons

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// etcdRows has the calls of etcd's API, which go to the JSON gateway. "aw==" is the key k, and "bA==" the next one. Other
// clients of the same etcd watch other keys.
func etcdRows() []row {
	const (
		put      = `etcd kv/put {"key":"aw==","value":"dg=="}`
		grant    = `etcd lease/grant {"ID":$new,"TTL":9000}`
		lock     = grant + `; etcd lock/lock {"name":"$new","lease":$new}`
		campaign = grant + `; etcd election/campaign {"name":"$new","lease":$new}`
	)
	return []row{
		{in: rootTenant, of: strings.Join([]string{
			put, `etcd kv/range {"key":"aw=="}`, `etcd kv/range {"key":"aw==","range_end":"bA=="}`, `etcd RangeStream k`,
			`etcd kv/txn {"compare":[{"key":"aw==","result":"NOT_EQUAL"}],"success":[{"request_put":{"key":"aw=="}}]}`,
			put + `; etcd kv/deleterange {"key":"aw=="}`, put + `; etcd kv/compaction {"revision":$reply}`,
			`etcd watch {"create_request":{"key":"aw=="}}`, `etcd watch {"create_request":{"key":"aw=="}}; ` + put,
			grant, grant + `; etcd lease/keepalive {"ID":$new}`, grant + `; etcd lease/timetolive {"ID":$new,"keys":true}`,
			grant + `; etcd lease/revoke {"ID":$new}`,
			lock, lock + `; etcd lock/unlock {"key":$reply}`, campaign,
			campaign + `; etcd election/proclaim {"leader":$reply}`, campaign + `; etcd election/resign {"leader":$reply}`,
			campaign + `; etcd election/leader {"name":"$new"}`,
			`etcd lease/leases`, `etcd maintenance/alarm`, `etcd maintenance/defragment`, `etcd auth/status`, `!etcd auth/authenticate`,
		}, "|")},
		{in: rootTenant, of: `etcd maintenance/status | etcd maintenance/snapshot`},
		{in: rootTenant, of: `etcd cluster/member/list`, grows: by{routers: work}, why: "Each router is a member."},
	}
}

// createEtcd creates the routers' default etcd.
func (s *scene) createEtcd() {
	_, err := kvpb.NewKVClient(s.toRouter).SetEtcd(s.t.Context(), &kvpb.SetEtcdRequest{Namespace: "etcd", Create: true})
	s.must(err)
	_, err = s.admin.EditAccess(s.t.Context(), func(p *pdpb.AccessPolicy) error {
		p.Namespaces = append(p.Namespaces, &pdpb.Namespace{Name: "etcd", Id: 1 << 20, Etcd: true})
		return nil
	})
	s.must(err)
	s.toEtcd, err = grpc.NewClient("passthrough:///"+s.router.layout.etcdAddr, grpc.WithTransportCredentials(insecure.NewCredentials()), s.site.Dial().Option())
	s.must(err)
	s.t.Cleanup(func() { s.toEtcd.Close() })
}

// watchEtcd opens watches on the first router, each with a stream of its own, as an API server does.
func (s *scene) watchEtcd(watches int) {
	for i := range watches {
		stream, err := pb.NewWatchClient(s.toEtcd).Watch(s.t.Context())
		s.must(err)
		watch := &pb.WatchCreateRequest{Key: fmt.Appendf(nil, "watched/%d/", i), RangeEnd: fmt.Appendf(nil, "watched/%d0", i)}
		s.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: watch}}))
		_, err = stream.Recv()
		s.must(err)
	}
}

// etcdReply finds what a later step needs: the key of a leader or a lock, or else the revision.
var etcdReply = regexp.MustCompile(`^.*"leader":\s*(\{.*?\})|^.*"key":\s*(".*?")|"revision":\s*(".*?")`)

// callEtcd sends one request. Of a watch, it reads only the first response.
func (s *scene) callEtcd(ctx context.Context, path, body string) (reply string, _ error) {
	if path == "RangeStream" {
		return "", s.streamRange(ctx, body)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.router.layout.etcdAddr+"/v3/"+path, strings.NewReader(body))
	s.must(err)
	response, err := s.http.Do(request)
	s.must(err)
	context.AfterFunc(ctx, func() { response.Body.Close() })
	answer := make([]byte, 1<<10)
	if path == "watch" {
		_, err = response.Body.Read(answer)
	} else {
		answer, err = io.ReadAll(response.Body)
	}
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", response.Status, answer)
	}
	if found := etcdReply.FindStringSubmatch(string(answer)); found != nil {
		reply = strings.Join(found[1:], "")
	}
	return reply, err
}

func (s *scene) streamRange(ctx context.Context, key string) error {
	stream, err := s.toEtcd.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
	s.must(err)
	s.must(stream.SendMsg(&pb.RangeRequest{Key: []byte(key), RangeEnd: kvpb.PrefixEnd([]byte(key))}))
	for err == nil {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// etcdCalls reads the served methods from the table in the source, and names each as a step does.
func (s *scene) etcdCalls() (names []string) {
	source, err := os.ReadFile("../../../../router/internal/api/etcd/listener_methods.go")
	s.must(err)
	for _, m := range regexp.MustCompile(`add\("(\w+)", "([^" ]*)[^"]*", (?:read|unary|stream)`).FindAllStringSubmatch(string(source), -1) {
		if m[2] == "" {
			m[2] = m[1]
		}
		names = append(names, "etcd "+m[2])
	}
	if len(names) == 0 {
		s.t.Error("found no methods of etcd's API")
	}
	return names
}
