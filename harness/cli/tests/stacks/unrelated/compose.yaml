services:
  billing: &postgres
    image: ${IMAGE}
    environment: { POSTGRES_PASSWORD: both-3c96fa }
  shop: *postgres
