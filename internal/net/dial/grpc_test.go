package dial_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/miruvor/miruvor/internal/net/dial"
)

func TestAResolverIsNotAskedForAServiceConfig(t *testing.T) {
	disabled := make(chan bool, 1)
	names := manual.NewBuilderWithScheme("test")
	names.BuildCallback = func(_ resolver.Target, _ resolver.ClientConn, o resolver.BuildOptions) {
		disabled <- o.DisableServiceConfig
	}
	conn, err := dial.GRPC("test:///db", grpc.WithResolvers(names), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.Connect()
	if !<-disabled {
		t.Error("the resolver looks for a service config")
	}
}
