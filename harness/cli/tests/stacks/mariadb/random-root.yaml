services:
  db:
    image: ${IMAGE}
    environment:
      MARIADB_RANDOM_ROOT_PASSWORD: 'yes'
      MARIADB_DATABASE: shop
      MARIADB_USER: clerk
      MARIADB_PASSWORD: user-72e0b4
