apiVersion: v2
name: oxkeeper
description: An ensemble of Oxkeeper, a drop-in replacement for Apache ZooKeeper
type: application
version: 0.1.5
appVersion: "0.1.5"
kubeVersion: ">=1.21.0-0"
