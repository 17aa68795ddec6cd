apiVersion: v2
name: synod
description: A cluster of Synod, the Kafka-compatible broker
type: application
version: 0.5.0
appVersion: 0.5.0
# The first version that labels each pod of a StatefulSet with its ordinal.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, messaging, streaming]
