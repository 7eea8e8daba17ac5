# kubeadm.sh fills in the upper-case words. The extra arguments and the key type save emulated CPU.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: ADDRESS}
nodeRegistration: {taints: []}
skipPhases: [preflight, addon]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: VERSION
encryptionAlgorithm: ECDSA-P256
imageRepository: localhost
etcd: {local: {imageRepository: localhost/kvorum, imageTag: TAG}}
apiServer:
  extraVolumes: &programs [{name: programs, hostPath: /mnt/bin, mountPath: /mnt/bin}]
controllerManager:
  extraVolumes: *programs
  extraArgs:
    - {name: leader-elect, value: "false"}
    - name: controllers
      value: "statefulset,job,endpointslice,garbagecollector,nodelifecycle,serviceaccount,\
        root-ca-cert-publisher,persistentvolume-binder,pvc-protection"
scheduler:
  extraVolumes: *programs
  extraArgs: [{name: leader-elect, value: "false"}]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
clusterDNS: [ADDRESS]
