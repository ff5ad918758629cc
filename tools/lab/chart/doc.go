// Package chart tests the Helm chart and the compose file of deploy/; run `make chart-test`.
// It is a module of its own, so that the product does not depend on Helm or Kubernetes.
//
// HELM names the helm binary, and MIRUVOR_BIN the directory of Miruvor's. IMAGE_ROOT may name an
// unpacked image, whose /usr the containers then use instead of this machine's and MIRUVOR_BIN.
package chart
