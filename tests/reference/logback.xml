<configuration>
  <appender name="CONSOLE" class="ch.qos.logback.core.ConsoleAppender">
    <target>System.err</target>
    <encoder>
      <pattern>%d{HH:mm:ss.SSS} %-5level [%thread] %logger{36}: %msg%n</pattern>
    </encoder>
  </appender>
  <root level="${zookeeper.log.level:-warn}">
    <appender-ref ref="CONSOLE"/>
  </root>
</configuration>
