services:
  db:
    image: ${IMAGE}
    environment:
      MARIADB_ROOT_PASSWORD: root-5d81c7
      MARIADB_DATABASE: shop
    volumes: ['data:/var/lib/mysql']
volumes:
  data: {}
