<!-- test_migration.py resolves one profile at a time, because the applications need different versions of their libraries. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper</groupId>
  <artifactId>applications</artifactId>
  <version>1</version>
  <profiles>
    <profile>
      <id>Kafka</id>
      <dependencies>
        <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>3.9.1</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>Solr</id>
      <dependencies>
        <dependency><groupId>org.apache.solr</groupId><artifactId>solr-test-framework</artifactId><version>9.8.1</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>Flink</id>
      <dependencies>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-clients</artifactId><version>1.20.4</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
