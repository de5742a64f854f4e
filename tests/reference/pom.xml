<!-- What one reference server, its shell and its admin server need at run time. ZooKeeper's own pom leaves the second
     group to its distribution ("provided"); their versions come from the parent pom of the release. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper</groupId>
  <artifactId>reference-server</artifactId>
  <version>1</version>
  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.apache.zookeeper</groupId><artifactId>parent</artifactId><version>${release}</version>
        <type>pom</type><scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>${release}</version></dependency>

    <dependency><groupId>ch.qos.logback</groupId><artifactId>logback-classic</artifactId></dependency>
    <dependency><groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-databind</artifactId></dependency>
    <dependency><groupId>commons-cli</groupId><artifactId>commons-cli</artifactId></dependency>
    <dependency><groupId>io.dropwizard.metrics</groupId><artifactId>metrics-core</artifactId></dependency>
    <dependency><groupId>org.eclipse.jetty</groupId><artifactId>jetty-client</artifactId></dependency>
    <dependency><groupId>org.eclipse.jetty</groupId><artifactId>jetty-server</artifactId></dependency>
    <dependency><groupId>org.eclipse.jetty</groupId><artifactId>jetty-servlet</artifactId></dependency>
    <dependency><groupId>org.xerial.snappy</groupId><artifactId>snappy-java</artifactId></dependency>
  </dependencies>
  <!-- From 3.9.6 on, the parent manages only the jdk8 build of JLine. -->
  <profiles>
    <profile>
      <id>jline</id>
      <dependencies>
        <dependency><groupId>org.jline</groupId><artifactId>jline</artifactId></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>jline-jdk8</id>
      <dependencies>
        <dependency><groupId>org.jline</groupId><artifactId>jline</artifactId><classifier>jdk8</classifier></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
