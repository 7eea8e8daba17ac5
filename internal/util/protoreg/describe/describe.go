package describe

import (
	"google.golang.org/grpc/reflection"
	v1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	v1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/kvorum/kvorum/internal/util/protoreg"
)

// Register registers the versions of the reflection service that s lacks. They describe
// all services of s, including those in protoreg.Files.
func Register(s reflection.GRPCServer) {
	opts := reflection.ServerOptions{Services: s, DescriptorResolver: protoreg.Files}
	registered := s.GetServiceInfo()
	if _, found := registered[v1.ServerReflection_ServiceDesc.ServiceName]; !found {
		v1.RegisterServerReflectionServer(s, reflection.NewServerV1(opts))
	}
	if _, found := registered[v1alpha.ServerReflection_ServiceDesc.ServiceName]; !found {
		v1alpha.RegisterServerReflectionServer(s, reflection.NewServer(opts))
	}
}
